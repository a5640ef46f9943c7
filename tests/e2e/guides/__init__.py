"""Follow the guides, the examples and the demo as a user would."""
