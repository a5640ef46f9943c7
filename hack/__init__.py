"""Tools for developers: demonstrations, recordings, measurements, mutants, and searches for failures."""
