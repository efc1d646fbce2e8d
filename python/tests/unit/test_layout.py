"""The package's imports follow the layers that its docstring lists."""

import ast
import re
from graphlib import TopologicalSorter
from pathlib import Path

import objstore_rdma

ROOT = Path(objstore_rdma.__file__).parent
LAYERS = re.findall(r"^(_\w+) ", objstore_rdma.__doc__, re.M)


def imports():
    """Returns the modules that each module imports, for type checks too, as tuples of names."""
    files = {path.relative_to(ROOT).with_suffix("").parts: path for path in ROOT.rglob("*.py")}
    found = {module: set() for module in files}
    for module, path in files.items():
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.ImportFrom) and node.level:
                source = (*module[: -node.level], *filter(None, (node.module or "").split(".")))
                for alias in node.names:
                    candidates = ((*source, alias.name), source, (*source, "__init__"))
                    found[module].add(next(name for name in candidates if name in files))
    return found


def test_a_subpackage_imports_only_earlier_ones():
    assert set(LAYERS) == {path.parent.name for path in ROOT.glob("*/__init__.py")}
    for module, sources in imports().items():
        for source in sources:
            if module[0] in LAYERS and source[0] in LAYERS:
                assert LAYERS.index(source[0]) <= LAYERS.index(module[0]), (module, source)


def test_no_modules_import_each_other():
    graph = imports()
    graph["__init__",].remove(("safetensors",))  # on first use
    assert len(list(TopologicalSorter(graph).static_order())) == len(graph)
