# The recommended values of the chart. First label the routers:
#   kubectl label nodes node1 node2 cluster.vyos.io/router=true
agents:
  # Agents can change the network of their node, so only the routers run one.
  nodeSelector: {cluster.vyos.io/router: "true"}
  # Enable this for host services, hooks, `exec` or `unit` checks, or `fence: Nftables`. It is equivalent to root on the
  # routers.
  hostServices: {enabled: false}
