"""Sessions in any framework. base.py has the rules for a request's session, and remote.py makes its calls."""
