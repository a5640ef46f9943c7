"""What the status, the advice, the history and the log say about faults and mistakes."""
