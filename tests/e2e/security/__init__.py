"""The pre-shared secret, and what tenants can do."""
