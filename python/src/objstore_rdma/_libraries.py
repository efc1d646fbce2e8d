"""Checks that boto3 and s3fs have the private parts that we use, before we change either.

boto3 has a release on most days, and those parts rarely change. So a newer version counts as good
until a name is missing or a signature differs. A library that fails the check stays as it is.

Each entry names a module and something in it. With parentheses, it has exactly those parameters,
except that `...` allows further optional ones. A test finds private names that these lists lack.
"""

from __future__ import annotations

import importlib
import inspect
import re
from collections.abc import Mapping

_OLDEST = {"boto3": (1, 26), "botocore": (1, 29), "s3transfer": (0, 6), "s3fs": (2024, 12)}
_OUTCOME = "response, caught_exception"
_SUBMIT = "client, config, osutil, request_executor"

_BOTOCORE = {
    "botocore.hooks": (
        "EventAliaser._emitter",
        "HierarchicalEmitter._handlers",
        "_PrefixTrie.prefix_search(key, ...)",
    ),
    "botocore.httpsession": (
        "ProxyConfiguration.proxy_url_for(url, ...)",
        "URLLib3Session._proxy_config",
        "URLLib3Session._verify",
        "get_cert_path",
    ),
    "botocore.signers": ("RequestSigner._credentials",),
}
BOTO3 = {
    "boto3.s3.inject": ("inject_s3_transfer_methods(class_attributes, ...)",),
    **_BOTOCORE,
    "botocore.client": (
        "BaseClient._make_request(operation_model, request_dict, request_context)",
        "BaseClient._endpoint",
        "BaseClient._request_signer",
    ),
    "botocore.compat": ("HAS_CRT",),
    "botocore.endpoint": (
        "Endpoint._do_get_response(request, operation_model, context, ...)",
        f"Endpoint._needs_retry(attempts, operation_model, request_dict, {_OUTCOME}, ...)",
        "Endpoint.http_session",
    ),
    "botocore.httpchecksum": (
        "AwsChunkedWrapper._raw",
        "AwsChunkedWrapper._checksum_cls",
        "AwsChunkedWrapper._checksum_name",
        "StreamingChecksumBody._raw_stream",
    ),
    "botocore.utils": ("determine_content_length(body, ...)",),
    "s3transfer.download": (
        "DownloadOutputManager.queue_file_io_task(fileobj, data, offset)",
        "DownloadOutputManager.get_io_write_task(fileobj, data, offset, ...)",
        "DownloadOutputManager._transfer_coordinator",
        "DownloadOutputManager._io_executor",
        f"DownloadSubmissionTask._submit({_SUBMIT}, io_executor, transfer_future, ...)",
    ),
    "s3transfer.futures": (
        "TransferFuture._coordinator",
        "TransferCoordinator.add_done_callback(function, ...)",
        "TransferCoordinator.submit(executor, task, ...)",
    ),
    "s3transfer.upload": (f"UploadSubmissionTask._submit({_SUBMIT}, transfer_future, ...)",),
    "s3transfer.utils": (
        "OSUtils.is_special_file",
        "ReadFileChunk._amount_read",
        "ReadFileChunk._callbacks",
        "ReadFileChunk.signal_not_transferring",
        "signal_transferring(request, operation_name, ...)",
    ),
    "urllib3._collections": ("HTTPHeaderDict",),
    "urllib3.response": ("HTTPResponse._fp",),
}
S3FS = {
    "s3fs.core": (
        "S3FileSystem._call_s3(method, ...)",
        "S3FileSystem._cat_file(path, version_id, start, end, ...)",
        "S3FileSystem._cat_ranges(paths, starts, ends, max_gap, batch_size, on_error, ...)",
        "S3FileSystem._exists(path)",
        "S3FileSystem._find(path, ...)",
        "S3FileSystem._get(rpath, lpath, ...)",
        "S3FileSystem._get_file(rpath, lpath, callback, version_id, ...)",
        "S3FileSystem._info(path, ...)",
        "S3FileSystem._isdir(path)",
        "S3FileSystem._isfile(path)",
        "S3FileSystem._ls(path, detail, refresh, versions)",
        "S3FileSystem._ls_from_cache(path)",
        "S3FileSystem._lsdir(path, refresh, ...)",
        "S3FileSystem._open(path, mode, ...)",
        "S3FileSystem._parent",
        "S3FileSystem._pipe_file(path, data, ...)",
        "S3FileSystem._put_file(lpath, rpath, callback, ...)",
        "S3FileSystem._strip_protocol",
        "S3FileSystem._walk(path, maxdepth, ...)",
        "S3FileSystem.close_session(loop, s3)",
        "S3FileSystem.get_s3(bucket)",
        "S3FileSystem.open(path, mode, block_size, cache_options, compression, ...)",
        *(f"S3FileSystem.{name}" for name in ("_cache", "_intrans", "_latest", "_loop", "_pid")),
        *(f"S3FileSystem.{name}" for name in ("_s3", "config_kwargs", "req_kw")),
        "S3File._fetch_range(start, end)",
        "S3File._unclosable",
        "key_acls",
    ),
    "s3fs.errors": ("ERROR_CODE_TO_EXCEPTION",),
    "fsspec.asyn": ("AbstractAsyncStreamedFile", "get_loop", "mirror_sync_methods", "sync_wrapper"),
    "fsspec.core": ("OpenFile.fobjects", "OpenFiles", "get_compression"),
    "aiobotocore.client": ("AioBaseClient._endpoint", "AioBaseClient._request_signer"),
    "aiobotocore.httpsession": ("AIOHTTPSession._proxy_config", "AIOHTTPSession._verify"),
    **_BOTOCORE,
    "botocore.handlers": ("sse_md5", "validate_ascii_metadata"),
}


def find_problem(used: Mapping[str, tuple[str, ...]]) -> str | None:
    """Return a message about the first thing that the installed libraries lack, with its fix."""
    for module_name, entries in used.items():
        library = importlib.import_module(module_name.partition(".")[0])
        name, version = library.__name__, str(getattr(library, "__version__", "0"))
        oldest = _OLDEST.get(name)
        if oldest and tuple(map(int, re.findall("[0-9]+", version)[:2])) < oldest:
            return f"{name} {version} is too old; install {name} {oldest[0]}.{oldest[1]} or later"
        for entry in entries:
            if not _exists(module_name, entry):
                return (
                    f"{name} {version} lacks {module_name}.{entry}; "
                    f"upgrade objstore-rdma, or install an earlier {name}"
                )
    return None


def _exists(module_name: str, entry: str) -> bool:
    path, _, parameters = entry.removesuffix(")").partition("(")
    class_name, _, name = path.rpartition(".")
    try:
        owner = importlib.import_module(module_name)
        owner = getattr(owner, class_name) if class_name else owner
        if parameters:
            return _has_parameters(inspect.signature(getattr(owner, name)), parameters.split(", "))
        return hasattr(owner, name) or (isinstance(owner, type) and _mentions(owner, name))
    except (AttributeError, ImportError, TypeError, ValueError):
        return False


def _has_parameters(signature: inspect.Signature, expected: list[str]) -> bool:
    found = [parameter for name, parameter in signature.parameters.items() if name != "self"]
    if expected[-1] == "...":
        expected = expected[:-1]
        found[len(expected) :] = filter(_is_required, found[len(expected) :])
    return [parameter.name for parameter in found] == expected


def _is_required(parameter: inspect.Parameter) -> bool:
    is_variadic = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    return parameter.default is parameter.empty and not is_variadic


def _mentions(cls: type, name: str) -> bool:
    """An instance's attribute appears in the code of its class. Making an instance is too slow."""
    members = (member for base in cls.__mro__ for member in vars(base).values())
    codes = (inspect.unwrap(member).__code__ for member in members if inspect.isfunction(member))
    return any(name in code.co_names + code.co_consts for code in codes)
