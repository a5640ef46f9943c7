"""What the election of a group is based on: the view of the peers, local health, and the ranking of candidates."""
