package klatch.cache;

import java.util.HashMap;
import java.util.Map;
import klatch.client.Call;
import klatch.client.Reply;

/** A check in the headers of another call. docs/contributing/cache-protocol.md#carried-checks has the rules. */
final class CarriedCheck {
    private final Checks checks;
    private final Check check;
    /** The Purges whose position the call has. It is null if the call carries no check. */
    private final Purges purges;

    /** Adds the check to a call that is about to be sent, unless the process has no position yet. */
    CarriedCheck(Checks checks, Call call) {
        this.checks = checks;
        purges = checks.purges;
        call.header(Reply.CACHE_CHECK, purges == null ? null : purges.header());
        check = purges == null ? null : checks.number(new Check());
    }

    boolean isSent() {
        return purges != null;
    }

    /** Records the response. It returns the check, or null if the response has none that counts. It never throws. */
    Check receive(Reply reply) {
        Map<String, Object> response = isSent() && reply.cacheCheck() != null ? parse(reply.cacheCheck()) : Map.of();
        if (response.isEmpty() || !purges.equals(checks.purges)) {
            return null;
        }
        check.end(purges, purges.apply(response), checks.minCoverNanos);
        checks.carried(check);
        return check;
    }

    /** Returns the header in the form of a response to "check". The result is empty if the header is malformed. */
    private static Map<String, Object> parse(String header) {
        String[] words = header.split(" ");
        if (words.length < 2) {
            return Map.of();
        }
        try {
            var purged = new HashMap<String, Long>();
            for (int i = 2; i < words.length; i++) {
                String[] pair = words[i].split("=");
                if (pair.length != 2) {
                    return Map.of();
                }
                purged.put(pair[0], Long.valueOf(pair[1]));
            }
            return Map.of("epoch", Long.valueOf(words[0]), "source", words[1], "purged", purged);
        } catch (NumberFormatException e) {
            return Map.of();
        }
    }
}
