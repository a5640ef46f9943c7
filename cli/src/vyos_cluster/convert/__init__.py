"""What `convert` reads and writes: VRRP of keepalived and VyOS, and the configuration language of VyOS."""
