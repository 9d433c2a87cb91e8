import contextlib
import copy
import json
import operator
import pickle
from unittest import TestCase

from klatch.session.observed import Accesses, ObservedDict, unobserved

# Each use of d = {"a": 1, "b": 2}, with the keys that it reads, what it lists, and the keys that it writes.
USES = [
    ("d['a']", "a", "", ""),
    ("d['x']", "x", "", ""),
    ("d.get('x', 0)", "x", "", ""),
    ("'x' in d", "x", "", ""),
    ("'{a}'.format_map(d)", "a", "", ""),
    ("operator.setitem(d, 'a', 1), d['a']", "", "", "a"),
    ("operator.delitem(d, 'x')", "x", "", "x"),
    ("operator.ior(d, {'a': 1}) is d", "", "", "a"),
    ("d.update([('a', 1)], x=1)", "", "", "ax"),
    ("d.pop('a'), d.pop('x', None)", "ax", "", "ax"),
    ("d.setdefault('a'), d.setdefault('x')", "ax", "", "x"),
    ("d.popitem()", "b", "names", "b"),
    ("d.clear(), d.get('a'), list(d.items()), d.popitem()", "", "", ""),
    ("d.fromkeys('x')", "", "", ""),
    ("unobserved(d)", "", "", ""),
    *[(use, "", "names", "") for use in ("len(d)", "bool(d)", "next(iter(d))", "next(reversed(d))", "d.keys()")],
    *[(use, "ab", "names", "") for use in ("dict(d)", "{**d}")],
    *[(use, "", "values", "") for use in ("d.items()", "list(d.values()), len(d)", "{} == d", "d != {}", "str(d)")],
    ("json.dumps(d)", "", "values", ""),
    *[(use, "ab", "values", "") for use in ("d.copy()", "d | {}", "{} | d", "copy.copy(d)", "copy.deepcopy(d)")],
    ("pickle.loads(pickle.dumps(d))", "ab", "values", ""),
]


def result_of(use, data):
    names = {"copy": copy, "json": json, "operator": operator, "pickle": pickle, "unobserved": unobserved, "d": data}
    with contextlib.suppress(KeyError):
        return eval(use, names)
    return KeyError


class ObservedDictTests(TestCase):
    def test_use_is_recorded_and_has_the_result_of_a_dict(self):
        for use, read, listed, written in USES:
            with self.subTest(use):
                plain = {"a": 1, "b": 2}
                accesses = Accesses()
                observed = ObservedDict(plain, accesses)
                got = result_of(use, observed)
                want = result_of(use, plain)
                self.assertEqual((accesses.read, accesses.listed, accesses.written), (set(read), listed, set(written)))
                self.assertEqual((got, type(got), observed), (want, type(want), plain))

    def test_no_method_of_dict_is_missed(self):
        harmless = vars(object).keys() | {"__class_getitem__"}
        self.assertEqual(vars(dict).keys() - vars(ObservedDict).keys() - harmless, set())
