"""Input and output of the commands: files, formats, diagnostics and exit codes."""
