-- With the arguments "read" or "save" and a list of session IDs, wrk uses the sessions in turn. Without arguments, it
-- repeats one request.
function init(args)
  if #args == 0 then return end
  local save = table.remove(args, 1) == "save"
  local n = os.time() % 1e4 * 1e5 -- so that every save changes its session
  request = function()
    n = n + 1
    local path = "/v1/sessions/" .. args[n * 37 % #args + 1] -- neighbors in the list would share a page
    if save then return wrk.format("PATCH", path, nil, string.format('{"n": %d}', n)) end
    return wrk.format("GET", path)
  end
end

-- Prints the requests, the requests per second, p99 in ms, and the errors.
function done(summary, latency)
  local errors = 0
  for _, count in pairs(summary.errors) do errors = errors + count end
  print("result:", summary.requests, summary.requests / summary.duration * 1e6, latency:percentile(99) / 1e3, errors)
end
