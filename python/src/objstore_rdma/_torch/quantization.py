"""Keeps a quantized tensor from being converted without its scale.

A quantizer stores the weight 0.05 as, say, the fp8 value 448 and a scale in another tensor.
Converting only the first gives a model that runs and is wrong. No format marks such pairs, so they
are recognized by the names that common quantizers use. A tensor without a scale converts freely.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence, Set

import torch

_PACKED_TYPES = (torch.int16, torch.uint16, torch.int32, torch.uint32)
# The endings of a quantized tensor's name that its scale's name lacks.
_DATA_SUFFIX = re.compile(r"([._]{1,2}(packed|blocks|q?data)){1,2}$")
# These follow the tensor's name, after one of the separators.
_SEPARATORS = ("_", ".", "._", "_quantizer._")
_SUFFIXES = (
    *("scale", "scale_inv", "scale_2", "global_scale", "scales", "scaler", "scale_and_zero"),
    *("absmax", "nested_absmax", "quant_map", "zero_point", "shift"),
)
# These stand beside a module's weight.
_WEIGHTS = ("weight", "qweight", "q_weight", "W_q", "codes")
_SIBLINGS = (
    *("scale", "scales", "scale_inv", "scales_and_zeros", "scale_weight", "qscale_weight"),
    *("weight_scale", "weight_scales", "weights_scaling_factor", "w_scale", "wscales", "q_scale"),
    *("SCB", "qzeros"),
)
_MAX_NAMES_SHOWN = 20


def may_lose_scale(stored: torch.dtype, target: torch.dtype) -> bool:
    """Reports whether this converts a type in which quantizers store values."""
    narrow = stored.itemsize == 1 and stored != torch.bool
    return stored != target and (narrow or stored in _PACKED_TYPES)


def scale_names(name: str) -> set[str]:
    """Returns the names that a tensor's scale and zero point could have."""
    stems = {name, _DATA_SUFFIX.sub("", name)}
    names = {stem + between + end for stem in stems for between in _SEPARATORS for end in _SUFFIXES}
    module, dot, leaf = name.rpartition(".")
    if leaf in _WEIGHTS:
        names.update(module + dot + sibling for sibling in _SIBLINGS)
    return names


def check_scales(converted: Iterable[str], unread: Set[str]) -> None:
    """Raises ValueError if one of the converted tensors has a scale among the unread."""
    if not unread:
        return
    lost = {scale: name for name in converted for scale in scale_names(name) & unread}
    if lost:
        scale = min(lost)
        raise ValueError(
            f"{lost[scale]!r} is quantized, and converting it without {scale!r} would give wrong "
            "values; load both into a quantized model, or read both with iter_weights() and "
            f"dequantize. Unread tensors: {_show(sorted(lost) + sorted(unread - lost.keys()))}"
        )


def _show(names: Sequence[str]) -> str:
    rest = len(names) - _MAX_NAMES_SHOWN
    return ", ".join(map(repr, names[:_MAX_NAMES_SHOWN])) + (f" and {rest} more" * (rest > 0))
