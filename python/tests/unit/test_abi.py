"""Turns every ctypes declaration into assertions that the C compiler checks against the headers."""

import ctypes
import re

import pytest

from objstore_rdma._buffers import cuda
from objstore_rdma._verbs import abi, lossless
from toolchain import compile_c, cuda_include

POINTER_TYPE_CLASS = 5
pytestmark = pytest.mark.parametrize("compiler", ["cc", "aarch64-linux-gnu-gcc"])


def constants(module, prefix=""):
    for name, value in vars(module).items():
        if re.match(prefix + "[A-Z_]", name) and name[0] != "_" and isinstance(value, int):
            yield f"{name} == {value}"


def layout(structure):
    extent, name = re.fullmatch(r"(All|The start) of (struct \w+)\.", structure.__doc__).groups()
    yield f"sizeof({name}) {'==' if extent == 'All' else '>='} {ctypes.sizeof(structure)}"
    for field, kind in structure._fields_:
        if not field.startswith("skipped"):
            yield f"offsetof({name}, {field}) == {getattr(structure, field).offset}"
            if kind is not abi.ContextOps:
                yield f"sizeof((({name} *)0)->{field}) == {ctypes.sizeof(kind)}"


def same_type(declaration, kind):
    if kind is None:
        return f"__builtin_types_compatible_p({declaration}, void)"
    typed_pointer = issubclass(kind, ctypes._Pointer)
    pointer = typed_pointer or kind in (ctypes.c_void_p, ctypes.c_char_p)
    value = f"({declaration})0"
    claim = f"sizeof({declaration}) == {ctypes.sizeof(kind)}"
    claim += f" && (__builtin_classify_type({value}) == {POINTER_TYPE_CLASS}) == {pointer:d}"
    return claim + (
        f" && sizeof(*{value}) == {ctypes.sizeof(kind._type_)}" if typed_pointer else ""
    )


def signature(header, name, result, parameters):
    pattern = rf"^\s*(\w[\w ]*[ *]+){re.escape(name)}\(([^()]*)\);"
    declared = re.search(pattern, header, re.MULTILINE)
    assert declared, f"the header does not declare {name}"
    yield same_type(declared[1], result)
    listed = [] if declared[2] == "void" else " ".join(declared[2].split()).split(",")
    for parameter, kind in zip(listed, parameters, strict=True):
        yield same_type(re.sub(r"\w+$", "", parameter), kind) + f" /* {name} */"


def check(compiler, folder, headers, claims, functions):
    source = "".join(f"#include <{header}>\n" for header in headers)
    flags = ("-idirafter", folder)
    expanded = compile_c(source, "-E", "-P", *flags, compiler=compiler)
    for name, (result, parameters) in functions.items():
        claims += signature(expanded, name, result, parameters)
    assert len(claims) > 50
    source += "".join(f'_Static_assert({claim}, "{claim}");\n' for claim in claims)
    compile_c(source, "-fsyntax-only", *flags, compiler=compiler)


def test_verbs_declarations_match_the_headers(compiler):
    claims = [*constants(abi), *constants(lossless)]
    for structure in ctypes.Structure.__subclasses__():
        if structure.__module__ == abi.__name__:
            claims += layout(structure)
    functions = {
        **abi.FUNCTIONS,
        "(*poll_cq)": (abi.PollCQ._restype_, abi.PollCQ._argtypes_),
        "(*post_send)": (abi.PostSend._restype_, abi.PostSend._argtypes_),
        "(*post_recv)": (abi.PostRecv._restype_, abi.PostRecv._argtypes_),
    }
    headers = ["infiniband/mlx5dv.h", "linux/dcbnl.h", "linux/rtnetlink.h"]
    check(compiler, "/usr/include", headers, claims, functions)


@pytest.mark.nvidia
def test_cuda_declarations_match_the_header(compiler):
    functions = {name: (ctypes.c_int, types) for name, types in cuda.FUNCTIONS.items()}
    check(compiler, cuda_include(), ["cuda.h"], [*constants(cuda, "CU")], functions)
