"""Container images, and the store from which the nodes run them."""
