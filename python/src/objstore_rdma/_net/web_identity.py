"""Exchanges an OIDC token for credentials at the store. botocore would send the token to AWS."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode
from xml.etree import ElementTree as ET

import botocore.config
import botocore.session
from botocore.utils import parse_timestamp

from .._config import Config, Endpoint, parse_endpoints
from .._types import TemporaryCredentials
from ..errors import CredentialsError, Error, ProtocolError
from .http import Request, xml_field

BOTOCORE_METHOD = "assume-role-with-web-identity"
_MAX_TOKEN_BYTES = 64 << 10
_TIMEOUT_SECONDS = 15


def sts_endpoints(config: Config) -> tuple[Endpoint, ...]:
    named = os.environ.get("AWS_ENDPOINT_URL_STS")
    return parse_endpoints(named) if named else config.endpoints


class StoreSession(botocore.session.Session):
    """Keeps botocore's own STS calls at the store too, as for a profile with `source_profile`."""

    def __init__(self, config: Config) -> None:
        super().__init__(profile=config.profile)
        self._store = config

    def create_client(self, service_name: str, *args: Any, **kwargs: Any) -> Any:  # noqa: ANN401
        if service_name == "sts":
            kwargs["endpoint_url"] = str(sts_endpoints(self._store)[0])
            kwargs["verify"] = self._store.ca_bundle
            # These calls know one node. From botocore 1.44 on, the default gives it only 150 ms.
            patient = botocore.config.Config(retries={"mode": "legacy"})
            kwargs["config"] = given.merge(patient) if (given := kwargs.get("config")) else patient
        return super().create_client(service_name, *args, **kwargs)


@dataclass(frozen=True)
class WebIdentity:
    """A role, and the file in which the platform keeps a current token for it."""

    role_arn: str
    token_file: str
    session_name: str

    @classmethod
    def find(cls, config: Config, session: StoreSession) -> WebIdentity:
        """Read the settings as botocore does: a `profile` argument hides the environment."""

        def setting(name: str) -> str:
            value = None if config.profile else os.environ.get(f"AWS_{name.upper()}")
            return str(value or session.get_scoped_config().get(name, ""))

        return cls(
            setting("role_arn").strip(),
            os.path.abspath(setting("web_identity_token_file")),
            setting("role_session_name") or "objstore-rdma",
        )

    def fetch(self, send: Callable[[Request], ET.Element]) -> TemporaryCredentials:
        token = self._read_token()
        form = {
            "Action": "AssumeRoleWithWebIdentity",
            "Version": "2011-06-15",
            "RoleArn": self.role_arn,
            "RoleSessionName": self.session_name,
            "WebIdentityToken": token,
        }
        headers = {"content-type": "application/x-www-form-urlencoded"}
        body = urlencode(form).encode()
        try:
            answer = send(Request("POST", "/", {}, headers, body, timeout=_TIMEOUT_SECONDS))
        except Error as error:
            cause = str(error).replace(token, "[redacted]")
            raise CredentialsError(f"assume the role {self.role_arn!r}: {cause}") from None
        found = answer.find("*/{*}Credentials")
        if found is None:
            raise ProtocolError("STS sent no credentials; check that its endpoint is the S3 port")
        return TemporaryCredentials(
            xml_field(found, "AccessKeyId"),
            xml_field(found, "SecretAccessKey"),
            xml_field(found, "SessionToken"),
            parse_timestamp(xml_field(found, "Expiration")),
        )

    def _read_token(self) -> str:
        try:
            with open(self.token_file, "rb") as file:
                data = file.read(_MAX_TOKEN_BYTES + 1)
        except OSError as error:
            raise CredentialsError(f"read the web identity token: {error}") from None
        token = data.decode("utf-8-sig", "replace").strip()
        if not token or len(data) > _MAX_TOKEN_BYTES or not token.isascii():
            raise CredentialsError(f"{self.token_file!r} does not contain a web identity token")
        return token
