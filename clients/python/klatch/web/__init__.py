"""The code that klatch.flask and klatch.asgi share.

Flask and Starlette only keep a dictionary in a signed cookie. So this package decides what Django decides itself: when
to save, when to change the session key, and which cookies to set.
"""
