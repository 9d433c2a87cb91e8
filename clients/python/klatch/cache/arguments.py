"""Makes the key of a decorated function's call from its arguments."""

import contextlib
import inspect
from annotationlib import Format
from collections.abc import Callable
from inspect import Parameter, Signature
from typing import Any

from .scopes import Key

_NAMED = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)


def signature_of(function: Callable[..., Any]) -> Signature:
    """Return a function's signature, with its annotations evaluated if possible.

    FastAPI 0.115 would evaluate them in the module of the wrapper, and take a dependency for a query parameter.
    """
    with contextlib.suppress(Exception):  # an annotation may name what is only imported for type checkers
        return inspect.signature(function, eval_str=True)
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def key_maker(signature: Signature, key: Callable[..., Key] | None) -> Callable[..., Key]:
    """Return the function from a call's arguments to its key. key is the user's own, which gets the defaults too."""
    is_by_name = key is not None and _takes_names(key, signature)
    keywords = [name for name, each in signature.parameters.items() if each.kind is Parameter.VAR_KEYWORD]

    def key_of(*args: Any, **kwargs: Any) -> Key:
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        if key is None:
            parts = [
                tuple(sorted(each.items())) if name in keywords else each for name, each in bound.arguments.items()
            ]
            result: Key = parts[0] if len(parts) == 1 else tuple(parts)
            return result
        result = key(**bound.arguments) if is_by_name else key(*bound.args, **dict(sorted(bound.kwargs.items())))
        if result is None:
            raise TypeError("the key function has returned None, so all callers would share one value")
        return result

    return key_of


def _takes_names(key: Callable[..., Key], signature: Signature) -> bool:
    """Report whether a key function uses the decorated function's names, so that their order does not matter."""
    if any(each.kind not in _NAMED for each in signature.parameters.values()):
        return False
    try:
        own = inspect.signature(key, annotation_format=Format.FORWARDREF)
        own.bind(**signature.parameters)
    except TypeError, ValueError:  # a built-in function may have no signature
        return False
    named = (
        each.kind in _NAMED and name in signature.parameters
        for name, each in own.parameters.items()
        if each.kind is not Parameter.VAR_KEYWORD
    )
    return all(named)
