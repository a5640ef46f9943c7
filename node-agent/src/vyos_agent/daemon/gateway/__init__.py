"""Find out whether the members of a gateway forward: test the owner as a client, and compare the others with it."""
