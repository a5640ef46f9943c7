"""The process itself: clock, timers, locked memory and real-time scheduling, logs."""
