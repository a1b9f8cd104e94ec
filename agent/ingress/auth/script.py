"""Holds the Lua script that asks a checker. `rules.script` defines its constants and the table CHECKS.

The question goes through an inner frontend, so HAProxy balances it, reuses connections, and validates the answer.
HAProxy continues after an action that fails. The script therefore sets `txn.admitted` last, and the route denies a
request without it.
"""

from typing import Final

SCRIPT: Final = r"""
local PER_HOP = {"connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
  "content-length", "expect", "host"}
-- A checker believes these about the request, so a client must not choose them.
local FACTS = {"x-original-*", "x-forwarded-uri", "x-forwarded-url", "x-forwarded-method", "x-forwarded-host",
  "x-forwarded-for", "x-cloudless-*"}

local function listed(names, name)
  for _, each in ipairs(names) do
    if each == name or (each:sub(-1) == "*" and name:sub(1, #each - 1) == each:sub(1, -2)) then return true end
  end
  return false
end

-- CGI and its heirs read Remote_User and Remote.User as Remote-User.
local function has_header(names, name)
  return listed(names, (name:gsub("%W", "-")))
end

local function headers_in(text)
  return text:gmatch("([^:\r\n]+): ?([^\r\n]*)\r\n")
end

local function remove_headers(txn, names)
  for name in headers_in(txn.f:req_hdrs()) do
    if has_header(names, name) and not has_header(PER_HOP, name) then txn.http:req_del_header(name) end
  end
end

local function variables_of(txn)
  local host, port = txn:get_var("txn.asked_host"):lower():match("^(.-)%.?(:%d*)$")
  host = host or txn:get_var("txn.asked_host"):lower():gsub("%.$", "")
  local scheme, target = txn:get_var("txn.scheme"), txn:get_var("txn.asked_target")
  if port == ":" or port == (scheme == "https" and ":443" or ":80") then port = nil end
  local escaped = target:gsub("[^%w._~-]", function(sign) return ("%%%02X"):format(sign:byte()) end)
  return {scheme = scheme, host = host, http_host = host .. (port or ""), request_uri = target,
    escaped_request_uri = escaped}
end

local function expand(text, variables)
  return (text:gsub("%$([%w_]+)", variables))
end

local function question(txn, check, variables)
  local method = txn.f:method()
  local own = {host = expand(check.authority, variables), connection = "close",
    ["x-cloudless-checker"] = check.backend, ["x-forwarded-for"] = txn:get_var("txn.client"),
    ["x-forwarded-method"] = method, ["x-forwarded-host"] = variables.http_host,
    ["x-forwarded-proto"] = variables.scheme, ["x-forwarded-port"] = txn.f:req_fhdr("x-forwarded-port")}
  if check.style == "nginx" then
    own["x-original-url"] = expand("$scheme://$http_host$request_uri", variables)
    own["x-original-method"], own["x-auth-request-redirect"] = method, variables.request_uri
  elseif check.style == "login" then
    own["x-forwarded-uri"], own.cookie = variables.request_uri, txn:get_var("txn.login_cookies")
    if txn.f:req_fhdr_cnt("upgrade") > 0 or (txn.f:req_fhdr("accept") or ""):find("text/event-stream", 1, true) then
      own["x-cloudless-stream"] = txn.f:src() .. ":" .. txn.f:src_port()
    end
  else
    own["x-forwarded-uri"], own["x-forwarded-proto"] = txn.f:pathq(), txn.f:req_fhdr("x-forwarded-proto")
  end
  method = check.method == "preserve" and method or check.method
  if method ~= "GET" and method ~= "HEAD" then own["content-length"] = "0" end
  local lines = {method .. " " .. expand(check.target, variables) .. " HTTP/1.1"}
  for name, value in pairs(own) do lines[#lines + 1] = name .. ": " .. value end
  for name, value in headers_in(txn.f:req_hdrs()) do
    if has_header(check.request_headers, name) and not (own[name] or has_header(PER_HOP, name)
        or has_header(FACTS, name)) then
      lines[#lines + 1] = name .. ": " .. value
    end
  end
  return table.concat(lines, "\r\n") .. "\r\n\r\n", method
end

local function read_head(socket)
  local answer = {status = tonumber((socket:receive("*l") or ""):match("^HTTP/1%.%d (%d%d%d)")), headers = {}}
  while answer.status do
    local line = socket:receive("*l")
    if line == "" then return answer end
    local name, value = (line or ""):match("^([^:]+): ?(.*)")
    if not name then return end
    if name == "content-length" then answer.length = tonumber(value) end
    if name == "transfer-encoding" then answer.chunked = true end
    if not has_header(PER_HOP, name) then table.insert(answer.headers, {name = name, value = value}) end
  end
end

-- Empty if the body is too large or incomplete.
local function read_body(socket, answer)
  local parts, left = {}, ANSWER_BYTES_MAX
  for _, header in ipairs(answer.headers) do left = left - #header.name - #header.value - 8 end
  repeat
    local size = answer.length or left
    if answer.chunked then size = tonumber(socket:receive("*l") or "", 16) end
    if size and size <= 0 then break end
    local part = size and size <= left and socket:receive(size)
    if not part then return "" end
    parts[#parts + 1], left = part, left - size
  until not (answer.chunked and socket:receive("*l"))
  return table.concat(parts)
end

local function ask(request, method)
  local socket, answer = core.tcp(), nil
  socket:settimeout(TIMEOUT_S)
  if socket:connect(SOCKET) and socket:send(request) then
    for _ = 1, 5 do  -- skips interim responses
      answer = read_head(socket)
      if not answer or answer.status >= 200 then break end
    end
    if answer and answer.status >= 300 and method ~= "HEAD" then answer.body = read_body(socket, answer) end
  end
  socket:close()
  return answer
end

local function admit(txn, check, answer)
  local cookies = {}
  remove_headers(txn, check.response_headers)
  for _, header in ipairs(answer.headers) do
    if header.name == "set-cookie" and listed(check.cookies, header.value:match("^[^=]*")) then
      cookies[#cookies + 1] = header.value
    end
    if has_header(check.response_headers, header.name) then
      local before = txn.f:req_fhdr_cnt(header.name)
      txn.http:req_add_header(header.name, header.value)
      if txn.f:req_fhdr_cnt(header.name) == before then return end  -- the buffer is full
    end
  end
  if #cookies > 0 then txn:set_var("txn.checker_cookies", table.concat(cookies, "\n")) end
  txn:set_var("txn.admitted", true)
end

local function without_page(answer, status, ...)
  local headers = {...}
  for _, header in ipairs(answer.headers) do
    if header.name == "set-cookie" or (header.name == "www-authenticate" and status == 401) then
      headers[#headers + 1] = header
    end
  end
  return {status = status, headers = headers}
end

local function refusal(check, answer, variables)
  if answer.status == 401 and check.sign_in_url ~= "" then
    return without_page(answer, 302, {name = "location", value = expand(check.sign_in_url, variables)})
  elseif check.style == "nginx" then
    local known = answer.status == 401 or answer.status == 403 or answer.status == 503
    return without_page(answer, known and answer.status or 500)
  end
  return answer
end

local function send(txn, answer)
  local reply, body = txn:reply({status = answer.status}), answer.body or ""
  for _, header in ipairs(answer.headers) do
    if body ~= "" or header.name ~= "content-encoding" then reply:add_header(header.name, header.value) end
  end
  reply.body = body  -- set_body would cut a compressed page at its first zero
  txn:done(reply)
end

core.register_action("check_request", {"http-req"}, function(txn, id)
  local check, variables = CHECKS[id], variables_of(txn)
  local answer = ask(question(txn, check, variables))
  if not answer or answer.status < 200 then return end
  if answer.status < 300 then return admit(txn, check, answer) end
  send(txn, refusal(check, answer, variables))
end, 1)

core.register_action("add_checker_cookies", {"http-res"}, function(txn)
  for cookie in txn:get_var("txn.checker_cookies"):gmatch("[^\n]+") do txn.http:res_add_header("set-cookie", cookie) end
end)

core.register_action("hide_login", {"http-req"}, function(txn)
  local ours, others = {}, {}
  for name, value in headers_in(txn.f:req_hdrs()) do
    for pair in (name == "cookie" and value or ""):gmatch("[^; ][^;]*") do
      table.insert(pair:gsub("^__Host%-", ""):find("^cloudless%-site") and ours or others, pair)
    end
  end
  if #ours > 0 then
    txn.http:req_del_header("cookie")
    if #others > 0 then txn.http:req_add_header("cookie", table.concat(others, "; ")) end
    txn:set_var("txn.login_cookies", table.concat(ours, "; "))
  end
  remove_headers(txn, IDENTITY)
  txn:set_var("txn.login_hidden", true)
end)
"""
