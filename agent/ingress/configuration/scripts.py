"""Holds Lua scripts for features that HAProxy lacks. A script is loaded only if it is needed, and contains no user
input."""

from typing import Final

# Counts a body of unknown length while it streams. A filter can fail a request only with status 400, which a rule of
# the frontend turns into 413.
BODY_LIMIT: Final = """
local Limit = {id = "body limit", flags = filter.FLT_CFG_FL_HTX}
Limit.__index = Limit

function Limit:new()
  return setmetatable({left = self.limit}, Limit)
end

function Limit:start_analyze(txn, channel)
  if not channel:is_resp() and txn.f:req_hdr_cnt("content-length") == 0 then
    filter.register_data_filter(self, channel)
  end
end

function Limit:http_payload(txn, message)
  local size = message:input()
  if size > self.left then
    size = #(message:body() or "")  -- without trailers and end markers
  end
  self.left = self.left - size
  if self.left < 0 then
    txn:set_var("txn.too_large", true)
    return -1
  end
end

core.register_filter("body_limit", Limit, function(limit, arguments)
  limit.limit = tonumber(arguments[1])
  return limit
end)
"""

# HAProxy would end an unfinished HTTP/2 response as if it were complete. This script adds a second response with an
# unencodable status, so HAProxy resets the stream. A client that knows the length detects the cut itself. Calls into
# Lua are costly, so each stream disables the class's unneeded callbacks by setting them to false.
RESET_CUT: Final = """
local Reset = {id = "reset cut responses", flags = filter.FLT_CFG_FL_HTX}
Reset.__index = Reset

function Reset:new()
  return setmetatable({end_analyze = false}, Reset)
end

function Reset:http_headers(txn, message)
  if txn.f:fc_http_major() ~= 2 then
    self.http_headers = false
  elseif message:is_resp() and (txn.f:res_hdr_cnt("content-length") == 0 or txn:get_var("txn.compress"))
    and txn.f:status() ~= 101 then
    self.end_analyze = nil
    filter.register_data_filter(self, message.channel)  -- or http_end is not called
  end
end

function Reset:http_end(txn, message)
  if message:is_resp() then self.end_analyze = false end
end

function Reset:end_analyze(txn, channel)
  if channel:is_resp() then
    -- HAProxy keeps the stream waiting after txn:done. Wake it, and do not run a second time.
    self.end_analyze = false
    filter.wake_time(1)
    txn:done({status = 0})
  end
end

core.register_filter("reset_cut", Reset, function(reset) return reset end)
"""

# Apache's {SHA}, and its $apr1$, which is MD5-crypt with another prefix.
PASSWORDS: Final = """
local ALPHABET = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

local function apr1(md5, password, salt)
  local text = password .. "$apr1$" .. salt
    .. md5(password .. salt .. password):rep(#password // 16 + 1):sub(1, #password)
  local bits = #password
  while bits > 0 do
    text = text .. (bits & 1 == 1 and "\\0" or password:sub(1, 1))
    bits = bits >> 1
  end
  local digest = md5(text)
  for round = 0, 999 do
    local odd = round & 1 == 1
    digest = md5((odd and password or digest) .. (round % 3 > 0 and salt or "")
      .. (round % 7 > 0 and password or "") .. (odd and digest or password))
  end
  local encoded = ""
  for _, places in ipairs({{1, 7, 13}, {2, 8, 14}, {3, 9, 15}, {4, 10, 16}, {5, 11, 6}, {12}}) do
    local value = 0
    for _, place in ipairs(places) do value = value << 8 | digest:byte(place) end
    for _ = 0, #places do
      encoded = encoded .. ALPHABET:sub((value & 63) + 1, (value & 63) + 1)
      value = value >> 6
    end
  end
  return "$apr1$" .. salt .. "$" .. encoded
end

core.register_action("check_password", {"http-req"}, function(txn)
  local stored, password = txn:get_var("txn.hash"), txn.f:http_auth_pass()
  if not password then return end
  local salt = stored:match("^%$apr1%$(.-)%$")
  local computed = salt and apr1(function(text) return txn.c:digest(text, "md5") end, password, salt)
    or "{SHA}" .. txn.c:base64(txn.c:sha1(password))
  if txn.c:secure_memcmp(computed, "txn.hash") == 1 then txn:set_var("txn.known", true) end
end)
"""
