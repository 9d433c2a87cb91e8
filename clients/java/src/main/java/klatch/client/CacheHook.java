package klatch.client;

import java.util.function.Function;

/**
 * What the caches ask of the calls for one web request's session. The request has it as an attribute.
 *
 * <p>If the application and Tomcat each have a copy of this library, they share only the type Runnable. Its method says
 * that the request has got its session's lock or turn, and so must see what the previous holder has written to a cache.
 */
public interface CacheHook extends Runnable {
    String ATTRIBUTE = "klatch.cache.checkAgain";

    /**
     * Lets a call carry the request's check, and returns the sender's reply, which may be null.
     *
     * @param locks whether the call asks for the session's lock or turn
     */
    Reply send(Call call, boolean locks, Function<Call, Reply> sender);

    /** Reports whether a call for a lock or a turn may have got it. The reply may be null. */
    static boolean isGrant(Reply reply) {
        return reply == null || reply.status() < 400;
    }
}
