"""Check that a gateway's members can forward, by sending packets through the owner and comparing their settings."""
