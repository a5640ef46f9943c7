"""VyOS configuration: tokenizer, import and export."""
