-- A gateway that follows one service as Lua programs do: it keeps Consul's index as a number.
-- Usage: lua5.1 consul_gateway.lua CONSUL SERVICE.  After each watch it sends a request to each
-- passing instance, and prints a line with the index that it sent and the ports that responded.
local http = require("socket.http")
local json = require("cjson")

local url = ("http://%s/v1/health/service/%s?passing&wait=50s&index="):format(arg[1], arg[2])
local index = 0
while true do
  local sent = tostring(index)
  local body, status, headers = http.request(url .. sent)
  assert(status == 200, body or status)
  index = tonumber(headers["x-consul-index"])
  local ports = {}
  for _, entry in ipairs(json.decode(body)) do
    local service = entry.Service
    local _, result = http.request(("http://%s:%d/"):format(service.Address, service.Port))
    ports[#ports + 1] = result == 200 and service.Port or "failed"
  end
  print(sent, table.concat(ports, " "))
  io.stdout:flush()
end
