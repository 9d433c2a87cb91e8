-- With the arguments "read COUNT" or "save COUNT PROOF...", wrk picks one of the sessions of createSessions at random,
-- and calls the API as klatch's clients do. Without arguments, it repeats one request.
function init(args)
  if #args == 0 then return end
  local n = os.time() % 1e4 * 1e5 -- so that every save changes its session
  math.randomseed(n)
  request = function()
    n = n + 1
    local i = math.random(tonumber(args[2]))
    local headers = { ["Klatch-Session"] = string.format("%032d", i - 1) }
    if args[1] == "read" then return wrk.format("GET", "/v1/session", headers) end
    headers["Content-Type"] = "application/json"
    headers["Idempotency-Key"] = string.format("%036d", n)
    headers["Klatch-Proof"] = args[2 + i]
    headers["Prefer"] = "return=minimal"
    return wrk.format("POST", "/v1/session/save", headers, string.format('{"attributes":{"n":%d}}', n))
  end
end

-- Prints the requests, the requests per second, p99 in ms, and the errors.
function done(summary, latency)
  local errors = 0
  for _, count in pairs(summary.errors) do errors = errors + count end
  print("result:", summary.requests, summary.requests / summary.duration * 1e6, latency:percentile(99) / 1e3, errors)
end
