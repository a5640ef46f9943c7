"""The models on which the product's daemon and guardian run: clocks, processes, the kernel, systemd and the LAN."""
