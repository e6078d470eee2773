"""Routes that show and reload the settings of a peer; both need the scope `operate`."""

from typing import Any

from gossamer.peers.model.api import ReloadJson, Settings
from gossamer.peers.system.http import (
    Contract,
    Pending,
    Request,
    Response,
    Route,
    current_caller,
    json_response,
)


def settings_routes(settings: Settings) -> list[Route]:
    """Return the routes."""

    def show(_: Request) -> Response:
        """Return the settings in effect; they name the files with secrets, but contain none."""
        current_caller().require("operate")
        return json_response(settings.effective())

    def reload(_: Request) -> Pending:
        """Reload the settings and files as SIGHUP does; return what could not be applied."""
        caller = current_caller()
        caller.require("operate")

        async def respond() -> Response:
            result = await settings.reload()
            caller.record("reload", "reloaded this peer")
            return json_response(result)

        return Pending(respond, abandoned=False)

    return [
        Route("GET", "/v1/settings", show, Contract(answer=dict[str, Any])),
        Route("POST", "/v1/reload", reload, Contract(answer=ReloadJson)),
    ]
