# The test application on Rack sessions, which Rails and Sinatra also use. Usage: ruby rack.rb PORT REDIS-PORT
require "rack"
require "rack/session/redis"
require "webrick"

port, redis_port = ARGV

pages = lambda do |env|
  request = Rack::Request.new(env)
  session, name = request.session, request.params["name"]
  body = ""
  case request.path
  when "/login"
    request.session_options[:renew] = true
    session["user"] = request.params["user"]
  when "/count"
    n = session[name].to_i + 1
    sleep request.params["work"].to_i / 1000.0
    body = session[name] = n
  when "/look"
    body = "#{session[name].to_i} #{session["user"]}"
  when "/logout"
    session.destroy
  end
  [200, {}, [body.to_s]]
end

site = Rack::Session::Redis.new(pages, redis_server: "redis://127.0.0.1:#{redis_port}", expire_after: 3600)
Rack::Handler::WEBrick.run(site, Host: "127.0.0.1", Port: port, AccessLog: [])
