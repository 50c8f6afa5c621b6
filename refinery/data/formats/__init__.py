"""Formats that need a reader of their own: chats, logged requests, and the size of workbooks."""
