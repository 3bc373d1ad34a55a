"""Requests to the API server of control-plane.sh, as its administrator."""
import json
import ssl
import urllib.request
from pathlib import Path
from typing import Any

ADDRESS = "10.0.0.254"
TLS = ssl.create_default_context(cafile="control/api.crt")
TOKEN = Path("control/admin.token").read_text().strip()

Json = dict[str, Any]


def request(path: str, method: str = "GET", body: Json | None = None) -> Json:
    """Returns the response. Raises OSError if the API server refuses or does not answer."""
    content_type = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": content_type}
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(f"https://{ADDRESS}{path}", data, headers, method=method), context=TLS) as response:
        return json.load(response)
