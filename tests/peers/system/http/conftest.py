from collections.abc import AsyncIterator

import pytest
from virtual.http_wire import HttpLab, SomeApi, Wire, open_http_lab
from virtual.small_site import LIMITS, Application


@pytest.fixture
def application() -> Application:
    return Application()


@pytest.fixture
async def lab(application: Application) -> AsyncIterator[HttpLab]:
    async with open_http_lab(SomeApi(application.routes).place(), limits=LIMITS) as lab:
        yield lab


@pytest.fixture
def wire(lab: HttpLab) -> Wire:
    return lab.connect()
