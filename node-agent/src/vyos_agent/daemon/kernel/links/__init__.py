"""Network interfaces, and the macvlans of virtual MAC addresses."""
