package klatch.cache;

import java.util.function.Function;
import klatch.client.CacheHook;
import klatch.client.Call;
import klatch.client.Reply;

/** Lets the calls for a web request's session carry the request's check. */
public final class SessionHook implements CacheHook {
    public final Request request = new Request();

    private final Checks checks;

    public SessionHook(Caches caches) {
        checks = caches.checks;
    }

    @Override
    public void run() {
        request.locked();
    }

    @Override
    public Reply send(Call call, boolean locks, Function<Call, Reply> sender) {
        int renewals = request.renewals();
        var carried = new CarriedCheck(checks, call);
        Reply reply = sender.apply(call);
        Check check = reply == null ? null : carried.receive(reply);
        if (locks && CacheHook.isGrant(reply)) {
            request.locked(checks.afterChange(check, false), renewals);
        } else if (check != null) {
            request.offer(check, renewals);
        }
        return reply;
    }
}
