"""Loading a `torch.save` archive without running its code.

`torch.load(weights_only=True)` refuses ordinary training state, such as a learning rate that NumPy
computed, and its allowlist can only be extended for the whole process. A value that it refuses goes
to a second unpickler, which builds only plain data: no tensors, no arrays of objects, and no
attributes on any object.
"""

from __future__ import annotations

import io
import pickle
import re
import sys
from collections.abc import Callable
from typing import ClassVar

import torch

PATH_CLASSES = {"Path", "PosixPath", "PurePosixPath"}

_CLASSES = {
    # Pickle protocol 2 uses the names of Python 2.
    "__builtin__": {"bytes", "complex", "dict", "float", "frozenset", "list", "long", "set"},
    "_io": {"BytesIO"},
    "collections": {"Counter", "OrderedDict", "defaultdict", "deque"},
    "datetime": {"date", "datetime", "timedelta", "timezone"},
    "pathlib": PATH_CLASSES,
    "pathlib._local": PATH_CLASSES,
    "torch.torch_version": {"TorchVersion"},
}


def load_restricted(data: bytes, device: str | None) -> object:
    """Returns an archive's value, or raises what `torch.load` raises."""
    try:
        return torch.load(io.BytesIO(data), map_location=device, weights_only=True)
    except pickle.UnpicklingError as refusal:
        try:
            record = torch._C.PyTorchFileReader(io.BytesIO(data)).get_record("data.pkl")
            return _DataUnpickler(io.BytesIO(record)).load()
        except Exception as error:
            raise refusal from error


# Only the Python implementation of the unpickler lets a subclass restrict BUILD.
class _DataUnpickler(pickle._Unpickler):
    stack: list[object]

    def find_class(self, module: str, name: str) -> object:
        if name in _CLASSES.get(module, ()):
            return super().find_class(module, name)
        match module.replace("._core.", ".core."), name:
            case "_codecs", "encode":
                return str.encode
            case "numpy", "dtype":
                return _numeric_dtype
            case ("numpy", "ndarray") | ("numpy.core.multiarray", "_reconstruct"):
                return _empty_array
            case "numpy.core.multiarray", "scalar":
                return super().find_class(module, name)
        raise pickle.UnpicklingError(f"{module}.{name} is not plain data")

    def _build(self) -> None:
        target, state = self.stack[-2:]
        numpy = sys.modules.get("numpy")
        match state:
            case (bytes(), int(), None | dict() as attributes):
                allowed = type(target) is io.BytesIO and not attributes
            case (3, "<" | ">" | "|", None, None, None, -1, -1, 0):  # no fields and no flags
                allowed = numpy is not None and isinstance(target, numpy.dtype)
            case (1, tuple(), _, bool(), bytes()):
                allowed = numpy is not None and type(target) is numpy.ndarray
            case _:
                allowed = False
        if not allowed:
            raise pickle.UnpicklingError(f"this {type(target).__name__} is not plain data")
        pickle._Unpickler.dispatch[pickle.BUILD[0]](self)  # type: ignore[arg-type]

    dispatch: ClassVar[dict[int, Callable[..., None]]] = {
        **pickle._Unpickler.dispatch,
        pickle.BUILD[0]: _build,
    }


def _numeric_dtype(code: str, *_: object) -> object:
    import numpy

    if not re.fullmatch(r"[biufc]\d+", code):
        raise pickle.UnpicklingError(f"the NumPy type {code!r} is not numeric")
    return numpy.dtype(code, copy=True)


def _empty_array(*_: object) -> object:
    import numpy

    return numpy.empty(0)
