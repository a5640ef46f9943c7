"""The sync process: copies the tracked connections of each group from its owner's kernel to those of its standbys.

It is a child of the heartbeat daemon, which orders what to do (`vyos_api.sync_protocol`) and never waits for it.
docs/protocol.md, section 29, describes the stream.
"""
