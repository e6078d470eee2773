-- The start page of an app needs two services.  This combines their responses into one.

local function ask(path, headers)
    local answer = core.httpclient():get{
        url = "http://127.0.0.1:8001" .. path,
        headers = headers,
        timeout = 2000
    }
    -- If one service fails, the app still receives the other half of the page.
    return answer.status == 200 and answer.body or "null"
end

core.register_service("mobile", "http", function(applet)
    local headers = {}
    for _, name in ipairs{"x-user", "x-forwarded-for", "x-forwarded-proto"} do
        headers[name] = applet.headers[name] and {applet.headers[name][0]}
    end
    local orders, payments = ask("/orders/latest", headers), ask("/payments/open", headers)
    local page = '{"orders": ' .. orders .. ', "payments": ' .. payments .. '}'
    applet:set_status(orders == "null" and payments == "null" and 502 or 200)
    applet:add_header("Content-Type", "application/json")
    applet:add_header("Content-Length", tostring(#page))
    applet:start_response()
    applet:send(page)
end)
