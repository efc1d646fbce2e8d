"""Decides whether an exception has cut a file's writing short.

s3fs stores whatever a file holds when it is closed, so Ctrl-C during a save replaces a good
checkpoint with half of one. But an exception alone proves nothing: `except queue.Empty:
file.close()` ends a complete file. So a file is stored unless there is evidence, which is

- an exception that leaves the file's `with` block,
- Ctrl-C, what a signal handler raises, or an exit with a failing status, or
- an exception that nothing catches.

An exception that is older than the file is never evidence, because that is an emergency save.
Wrappers such as TextIOWrapper do not pass an exception on, so this module looks at the one that is
being handled, and at the stack. Where it cannot tell, the answer is "no evidence".
"""

from __future__ import annotations

import ast
import dis
import inspect
import linecache
import sys
from asyncio import CancelledError
from collections.abc import Iterator
from functools import lru_cache
from traceback import walk_stack, walk_tb
from types import FrameType

from . import unwinding

_SEEN = "_objstore_seen"
# What `async with` runs between WITH_EXCEPT_START and the body of __aexit__.
_AWAITING = ("GET_AWAITABLE", "LOAD_CONST", "PUSH_NULL", "SEND", "YIELD_FROM", "YIELD_VALUE")


class Witness:
    """Knows which exceptions are newer than one file.

    It refers to no exception: a traceback's frames may hold the file, and the cycle would delay
    the finalizer that stores it. Instead, each earlier exception gets a serial number.
    """

    def __init__(self) -> None:
        for error in _handled_exceptions():
            vars(error).setdefault(_SEEN, unwinding.next_serial())
        self.serial = unwinding.next_serial()

    def new_exceptions(self) -> list[BaseException]:
        """Return the exception that this thread is handling and its contexts, less older ones."""
        return [e for e in _handled_exceptions() if vars(e).get(_SEEN, self.serial) >= self.serial]

    def find_evidence(self) -> BaseException | None:
        errors = self.new_exceptions()
        for error in errors:
            if self._stops_program(error) or _leaves_with_block(error):
                return error
        return errors[0] if errors and is_uncaught(errors[0]) else None

    def _stops_program(self, error: BaseException) -> bool:
        if isinstance(error, CancelledError):  # asyncio.run answers Ctrl-C with this
            return unwinding.ctrl_c_since(self.serial)
        if isinstance(error, KeyboardInterrupt) or unwinding.is_failing_exit(error):
            return True
        return unwinding.is_tracked(error) and (isinstance(error, SystemExit) or propagates(error))


def propagates(error: BaseException) -> bool:
    """Report whether the code that is handling the exception will pass it on."""
    return _leaves_with_block(error) or _is_in_cleanup(error)


def is_uncaught(error: BaseException) -> bool:
    """Report whether the exception is in a `finally` block, with nothing above that may catch."""
    ends_iteration = isinstance(error, (StopIteration, StopAsyncIteration))
    if ends_iteration or not isinstance(error, Exception) or not _is_in_cleanup(error):
        return False
    assert error.__traceback__ is not None
    for frame, _ in walk_stack(error.__traceback__.tb_frame):
        if frame.f_globals.get("__name__") in ("runpy", "threading"):
            continue  # they start a script or a thread, and only report its exception
        blocks = _enclosing_blocks(frame)
        if blocks is None or any(_may_catch(*block) for block in blocks):
            return False
    return True


def _handled_exceptions() -> list[BaseException]:
    chain: list[BaseException] = []
    error = sys.exc_info()[1]
    while error is not None and not any(error is seen for seen in chain):
        chain.append(error)
        error = error.__context__
    return chain


def _leaves_with_block(error: BaseException) -> bool:
    """Report whether we were called by the exit of a `with` block that the exception has left."""
    passed = {frame for frame, _ in walk_tb(error.__traceback__)}
    for frame, _ in walk_stack(sys._getframe(1)):
        if frame not in passed:
            continue
        done = [i.opname for i in dis.get_instructions(frame.f_code) if i.offset <= frame.f_lasti]
        if [name for name in done if name not in _AWAITING][-1] == "WITH_EXCEPT_START":
            return True
        is_manager = frame.f_code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR)
        if is_manager and _enclosing_blocks(frame) is not None and not _is_in_cleanup(error):
            return False  # a @contextmanager has caught it
    return False


def _is_in_cleanup(error: BaseException) -> bool:
    """Report whether its handler is a `finally` block, or an `except` that ends with `raise`."""
    blocks = error.__traceback__ and _enclosing_blocks(error.__traceback__.tb_frame)
    cleanups = []
    for node, field in blocks or ():
        if isinstance(node, ast.ExceptHandler):
            cleanups.append(isinstance(node.body[-1], ast.Raise) and not _may_jump(node.body))
        elif isinstance(node, ast.Try) and field == "finalbody":
            cleanups.append(not _may_jump(node.finalbody))
    return bool(cleanups) and all(cleanups)


def _may_jump(statements: list[ast.stmt]) -> bool:
    nodes = (node for statement in statements for node in ast.walk(statement))
    return any(isinstance(node, (ast.Return, ast.Break, ast.Continue)) for node in nodes)


def _may_catch(node: ast.AST, field: str) -> bool:
    if isinstance(node, (ast.With, ast.AsyncWith)):
        return True  # as contextlib.suppress does
    has_handlers = field == "body" and bool(getattr(node, "handlers", None))
    return has_handlers or (isinstance(node, ast.Try) and _may_jump(node.finalbody))


def _enclosing_blocks(frame: FrameType) -> list[tuple[ast.AST, str]] | None:
    """Return the blocks of the frame's function that contain its line, or None without source."""
    tree = _parse("".join(linecache.getlines(frame.f_code.co_filename, frame.f_globals)))
    if tree is None:
        return None
    blocks: list[tuple[ast.AST, str]] = []
    for node, field in _path_to_line(tree, frame.f_lineno):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            blocks.clear()
        blocks.append((node, field))
    return blocks


def _path_to_line(node: ast.AST, line: int) -> Iterator[tuple[ast.AST, str]]:
    for field in ("body", "handlers", "orelse", "finalbody", "cases"):
        for child in getattr(node, field, ()):
            first = getattr(child, "pattern", child)  # a `case` has no position of its own
            last = child if first is child else child.body[-1]
            if first.lineno <= line <= last.end_lineno:
                yield node, field
                yield from _path_to_line(child, line)
                return


@lru_cache(maxsize=8)
def _parse(source: str) -> ast.Module | None:
    try:
        return ast.parse(source) if source else None
    except (SyntaxError, ValueError):  # the file has changed, or is a template
        return None
