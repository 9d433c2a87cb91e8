package klatch.session;

import java.util.function.Supplier;
import klatch.client.Reply;

/** An adapter's side of one {@link RemoteSession#save}: what to write, and how the result changes its own objects. */
public interface Changes {
    /** Returns the write, or null if there is nothing to save. Its snapshot has the attributes only "withContent". */
    Write prepare(boolean withContent);

    /** Shows the attributes that the prepared write changes to "stamps". */
    void findStamps(Stamps stamps);

    /** Records a write that the node has accepted, even if it has {@linkplain Reply#isDropped dropped} changes. */
    void accept(Write write, Reply reply);

    /** Is called if the write has lost a race. Reports whether a response that has begun may go on without it. */
    boolean lose();

    /** Runs one attempt, from {@link #prepare} to the handling of the reply, under whatever lock the adapter needs. */
    default Write guard(boolean withContent, Supplier<Write> attempt) {
        return attempt.get();
    }

    /** Reports whether the adapter waits for another request's lock by itself, if the node finds the session locked. */
    default boolean willWait() {
        return false;
    }

    /** Returns the node's message about a conflict or an oversized session, in the application's terms. */
    default String explain(Reply reply, String message) {
        return message;
    }
}
