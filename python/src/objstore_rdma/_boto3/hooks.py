"""Extends the class of boto3's S3 clients."""

from __future__ import annotations

import logging
from functools import partial, wraps
from types import ModuleType

from botocore.client import BaseClient
from botocore.model import OperationModel

from .. import _libraries
from .._threads import log_handlers
from . import direct_write, dispatch, managed
from .messages import Call, RequestDict, Result
from .settings import BotoClient


def install(inject: ModuleType) -> None:
    """`inject` is the module with which boto3 adds upload_file to each new class of S3 clients."""
    if problem := _libraries.find_problem(_libraries.BOTO3):
        log_handlers.log(logging.WARNING, "boto3 uses HTTP: %s", problem)
        return
    add_methods = inject.inject_s3_transfer_methods

    @wraps(add_methods)
    def add_ours_too(class_attributes: dict[str, object], **kwargs: object) -> None:
        add_methods(class_attributes, **kwargs)
        bases = kwargs.get("base_classes")
        if isinstance(bases, list) and bases == [BaseClient]:  # and not, for example, aiobotocore's
            bases.insert(0, _RDMAClient)

    managed.install()
    direct_write.install()
    vars(inject)["inject_s3_transfer_methods"] = add_ours_too


class _RDMAClient(BaseClient):
    """A base class, so that a method or base that the program adds later overrides ours."""

    def _make_request(
        self, operation_model: OperationModel, request_dict: RequestDict, request_context: object
    ) -> Result:
        """botocore calls this between before-call and after-call, to sign, send and retry."""
        inherited: BotoClient = super()
        original = partial(inherited._make_request, operation_model, request_dict, request_context)
        return dispatch.send(Call(self, operation_model, request_dict, original))
