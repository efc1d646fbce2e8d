"""Reports the changes to a package's public API that break its callers.

    python3 apidiff.py OLD_PACKAGE_FOLDER NEW_PACKAGE_FOLDER

scripts/lint runs this against each release. It reads the source and imports nothing, so it
needs neither botocore nor PyTorch. Additions pass. Type annotations are not compared.

A module is public unless its path has a name that begins with an underscore. Its public names are
those in `__all__`, or without that, those that it defines.
"""

import ast
import sys
from dataclasses import dataclass, field
from inspect import Parameter
from pathlib import Path

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
CALL_STYLES = {"classmethod", "staticmethod", "contextmanager"}
ARITHMETIC = (ast.Constant, ast.BinOp, ast.UnaryOp, ast.operator, ast.unaryop)


@dataclass
class Item:
    """One public name. Later versions must keep its traits, and accept its parameters."""

    traits: set[str]
    parameters: list[Parameter] = field(default_factory=list)


def is_public(name):
    hook = name == "__setstate__"  # Only pickle calls it, and a class can be unpickled without it.
    return not name.startswith("_") or (name.endswith("__") and not hook)


def last_name(node):
    """Returns `b` for `a.b`, `b(...)` and `b[...]`."""
    return ast.unparse(node).partition("(")[0].partition("[")[0].rpartition(".")[2]


def assigned(node):
    """Returns the targets of an assignment, or nothing for another node."""
    if isinstance(node, ast.AnnAssign):
        return [node.target]
    if isinstance(node, ast.Assign):
        return [one for target in node.targets for one in getattr(target, "elts", [target])]
    return []


def definitions(body):
    """Yields the name and statement of everything that a module or class defines."""
    for node in body:
        if isinstance(node, (*FUNCTIONS, ast.ClassDef)):
            yield node.name, node
        for target in assigned(node):
            if isinstance(target, ast.Name):
                yield target.id, node


class Package:
    """The parsed modules of a package, by their paths such as ("_torch", "reader")."""

    def __init__(self, folder):
        self.modules = {
            path.relative_to(folder).with_suffix("").parts: ast.parse(path.read_bytes(), path)
            for path in sorted(Path(folder).rglob("*.py"))
        }

    def resolve(self, module, name):
        """Follows relative imports to a name's module and definition, which may be None."""
        if module not in self.modules:
            module = (*module, "__init__")
        body = self.modules[module].body if module in self.modules else []
        if node := dict(definitions(body)).get(name):
            return module, node
        for node in body:
            if isinstance(node, ast.ImportFrom) and node.level:
                source = (*module[: -node.level], *(node.module.split(".") if node.module else ()))
                for alias in node.names:
                    if (alias.asname or alias.name) == name:
                        return self.resolve(source, alias.name)
        return module, None

    def api(self):
        """Returns the public items by dotted name."""
        items = {}
        for module, tree in self.modules.items():
            if not all(map(is_public, module)):
                continue
            prefix = "".join(f"{part}." for part in module if part != "__init__")
            defined = dict(definitions(tree.body))
            listed = defined.get("__all__")
            for name in ast.literal_eval(listed.value) if listed else filter(is_public, defined):
                home, node = self.resolve(module, name)
                if isinstance(node, ast.ClassDef):
                    members = self.members(home, node)
                    items.update({prefix + name + key: item for key, item in members.items()})
                elif node:
                    items[prefix + name] = self.item(home, node)
        return items

    def item(self, module, node):
        if not isinstance(node, FUNCTIONS):
            return Item({"an attribute"})
        decorators = set(map(last_name, node.decorator_list))
        if decorators & {"property", "cached_property", "setter"}:
            return Item({"an attribute"})
        style = [*sorted(decorators & CALL_STYLES), "function"]
        if isinstance(node, ast.AsyncFunctionDef):
            style.insert(0, "coroutine")
        return Item({"a " + " ".join(style)}, self.parameters(module, node.args))

    def members(self, module, cls):
        """Returns a class under "", and its own and inherited members under ".name"."""
        traits, members = {"a class"}, {}
        for base in reversed(cls.bases):
            traits.add(f"a subclass of {last_name(base)}")
            home, parent = self.resolve(module, last_name(base))
            if isinstance(parent, ast.ClassDef) and parent is not cls:
                members.update(self.members(home, parent))
                traits |= members[""].traits
        for target in (target for node in ast.walk(cls) for target in assigned(node)):
            if isinstance(target, ast.Attribute) and ast.unparse(target.value) == "self":
                members["." + target.attr] = Item({"an attribute"})
        for name, node in definitions(cls.body):
            members["." + name] = self.item(module, node)
        fields = [node for node in cls.body if isinstance(node, ast.AnnAssign)]
        if "a subclass of NamedTuple" in traits:  # Callers unpack it, so it cannot grow.
            traits.add(f"a tuple of {len(fields)}")
        if "a subclass of NamedTuple" in traits or "dataclass" in map(
            last_name, cls.decorator_list
        ):
            members[".__init__"] = Item({"a function"}, self.field_parameters(module, cls, fields))
        if any("frozen=True" in ast.unparse(node) for node in cls.decorator_list):
            traits.add("frozen")
        members[""] = Item(traits)
        return {key: item for key, item in members.items() if is_public(key[1:])}

    def field_parameters(self, module, cls, fields):
        """Returns the parameters of a generated constructor."""
        named = any("kw_only=True" in ast.unparse(node) for node in cls.decorator_list)
        parameters = [Parameter("self", Parameter.POSITIONAL_OR_KEYWORD)]
        for node in fields:
            default, options = node.value, {}
            if isinstance(default, ast.Call) and last_name(default) == "field":
                options = {option.arg: option.value for option in default.keywords}
                default = options.get("default") or options.get("default_factory")
            keyword = named or "kw_only" in options
            kind = Parameter.KEYWORD_ONLY if keyword else Parameter.POSITIONAL_OR_KEYWORD
            parameters.append(Parameter(node.target.id, kind, default=self.value(module, default)))
        return parameters

    def parameters(self, module, args):
        positional = [(arg, Parameter.POSITIONAL_ONLY) for arg in args.posonlyargs]
        positional += [(arg, Parameter.POSITIONAL_OR_KEYWORD) for arg in args.args]
        keyword = [(arg, Parameter.KEYWORD_ONLY) for arg in args.kwonlyargs]
        defaults = [None] * (len(positional) - len(args.defaults)) + args.defaults
        parameters = [
            Parameter(arg.arg, kind, default=self.value(module, default))
            for (arg, kind), default in zip(
                positional + keyword, defaults + args.kw_defaults, strict=True
            )
        ]
        for arg, kind in zip((args.vararg, args.kwarg), VARIADIC, strict=True):
            if arg:
                parameters.append(Parameter(arg.arg, kind))
        return parameters

    def value(self, module, node):
        """Returns a default as text. A number and a constant of that number are the same."""
        if node is None:
            return Parameter.empty
        if isinstance(node, ast.Name):
            home, definition = self.resolve(module, node.id)
            if assigned(definition):
                return self.value(home, definition.value)
        if all(isinstance(part, ARITHMETIC) for part in ast.walk(node)):
            return repr(eval(ast.unparse(node)))
        return ast.unparse(node)


def parameter_changes(old, new):
    """Yields the reasons why a call that fits the old parameters may not fit the new ones."""
    positional = [p for p in new if p.kind in POSITIONAL]
    by_name = {p.name: p for p in new if p.kind not in (Parameter.POSITIONAL_ONLY, *VARIADIC)}
    matched = set()
    for index, was in enumerate(old):
        at_index = positional[index] if index < len(positional) else None
        if was.kind in VARIADIC:
            now = next((p for p in new if p.kind == was.kind), None)
        else:
            now = at_index if was.kind == Parameter.POSITIONAL_ONLY else by_name.get(was.name)
        if now is None:
            yield f"parameter {was.name} was removed or renamed"
            continue
        matched.add(now.name)
        if was.kind in POSITIONAL and now is not at_index:
            yield f"parameter {was.name} is no longer at position {index}"
        if was.default not in (Parameter.empty, now.default):
            yield f"parameter {was.name} no longer has the default {was.default}"
    for now in new:
        if now.name not in matched and now.kind not in VARIADIC and now.default is Parameter.empty:
            yield f"the new parameter {now.name} is required"


def incompatible_changes(old_folder, new_folder):
    """Returns one line for each change that may break a caller."""
    old, new = Package(old_folder).api(), Package(new_folder).api()
    if not old:
        raise ValueError(f"{old_folder} has no public names")
    changes = []
    for name, was in sorted(old.items()):
        if name not in new:
            changes.append(f"{name}: removed")
            continue
        reasons = [f"no longer {trait}" for trait in sorted(was.traits - new[name].traits)]
        reasons += parameter_changes(was.parameters, new[name].parameters)
        changes += [f"{name}: {reason}" for reason in reasons]
    for name in sorted(new.keys() - old.keys()):  # The class had a constructor without parameters.
        if name.endswith(".__init__") and name.removesuffix(".__init__") in old:
            changes += [f"{name}: {why}" for why in parameter_changes([], new[name].parameters[1:])]
    return changes


if __name__ == "__main__":
    sys.exit("\n".join(incompatible_changes(*sys.argv[1:])) or 0)
