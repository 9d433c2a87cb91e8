package klatch.manager;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import klatch.common.Key;
import klatch.common.Revision;
import klatch.common.Values;

/**
 * The requests on this server that are using a session, and the session's current attributes. This object is guarded by
 * {@link SharedSession#lock}.
 *
 * <p>The application calls one HttpSession from many threads, so this class also decides which request a call belongs
 * to. For a background thread, that is unknown. So the thread's reads and changes count for every request that the
 * thread may be working for.
 */
final class Views {
    /** The session's content under its latest ID, which new requests get. */
    volatile State state;

    private final List<View> open = new ArrayList<>();
    private long encodings;

    Views(State state) {
        this.state = state;
    }

    void add(View view) {
        open.add(view);
    }

    void remove(View view, boolean failed) {
        view.advanceTo(View.Stage.ENDED);
        view.leave(failed);
        open.remove(view);
        if (open.isEmpty()) {
            state.compact();
        }
    }

    boolean isEmpty() {
        return open.isEmpty();
    }

    Stream<View> others(View view) {
        return open.stream().filter(other -> other != view);
    }

    /** Returns the running requests that use the given {@link State}, and so share its objects. */
    Stream<View> runningIn(State shared) {
        return open.stream().filter(view -> view.isRunning() && view.state == shared);
    }

    /**
     * Prepares the running requests for an update of the shared {@link State} with another server's changes.
     *
     * <ul>
     *   <li>A request that has not looked at the changed attributes goes on with the new values, as if it had begun
     *       later.
     *   <li>A request that has looked at one of them {@linkplain #detach moves to a copy} with the old values. If its
     *       save sent the new values as its snapshot, klatch would miss the conflict.
     * </ul>
     */
    void beforeRefresh(State shared, Revision latest, Map<String, Object> changes) {
        changes.forEach((name, stored) -> {
            boolean addedOrRemoved = stored == Attribute.REMOVED || shared.attribute(name).stored == Attribute.REMOVED;
            detach(runningIn(shared)
                    .filter(view -> view.dependsOn(name, addedOrRemoved))
                    .collect(Collectors.toList()));
        });
        if (!changes.isEmpty()) {
            runningIn(shared).forEach(view -> view.history.beforeRefresh(shared, latest));
        }
    }

    /**
     * Moves some requests from the {@link State} that this server's requests share to a copy of it. The moved requests
     * keep their old snapshot, so klatch checks their saves for conflicts as if they ran on another server. The caller
     * must ensure that no save is in flight.
     *
     * <p>The attribute objects that these requests have used move to the copy, and so does any other running request
     * that has used one of those objects. Later requests deserialize new objects from the stored values.
     *
     * @param outdated the requests to move: those that have used an attribute that another server has since changed, or
     *     one whose save has lost a conflict
     */
    void detach(List<View> outdated) {
        if (outdated.isEmpty()) {
            return;
        }
        State shared = outdated.get(0).state;
        var leaving = new ArrayList<>(outdated);
        for (int i = 0; i < leaving.size(); i++) {
            runningIn(shared)
                    .filter(leaving.get(i)::overlaps)
                    .filter(view -> !leaving.contains(view))
                    .forEach(leaving::add);
        }
        State fork = shared.split(shared.select(attribute -> leaving.stream().anyMatch(view -> view.uses(attribute))));
        leaving.forEach(view -> view.state = fork);
    }

    boolean isDetached(View view) {
        return view.state != state && view.state.key.equals(state.key);
    }

    /**
     * Returns the sequence number for a serialization of attributes that is about to begin. If two requests serialize
     * one attribute at once, the result with the higher number is kept, even if the other finishes later.
     */
    long nextEncoding() {
        return ++encodings;
    }

    /** Returns the view of the calling thread's request, or null. */
    private View own() {
        Exchange exchange = Exchange.current();
        for (View view : open) {
            if (exchange != null && view.exchange == exchange) {
                return view;
            }
        }
        return null;
    }

    /**
     * Returns the {@link State} whose attributes the calling thread sees. For a background thread, that is a guess at
     * which request the thread works for.
     */
    State visibleState() {
        View own = own();
        if (own != null) {
            return own.state;
        }
        State visible = state;
        for (View view : open) {
            if (view.isRunning() && view.state == state) {
                return state;
            }
            if (view.isRunning() && (view.exchange.isPendingAsync() || (isDetached(view) && !view.isStreaming()))) {
                // The calling thread is a background thread, and may be working for this request. The request has an
                // older State, as after another request's login, and must not see the newer values. So choose that
                // State, unless a later iteration finds a running request that has the latest one.
                visible = view.state;
            }
        }
        return visible;
    }

    /**
     * Returns the requests on whose behalf the calling thread may be running, with the likeliest last. For a request's
     * own thread, that is just its request. For a background thread, it is a guess.
     */
    private List<View> callers() {
        View own = own();
        if (own != null) {
            return List.of(own);
        }
        State visible = visibleState();
        return open.stream()
                .filter(view -> view.savesLater() && view.state == visible)
                .sorted(Comparator.comparing(view -> view.exchange.isPendingAsync()))
                .collect(Collectors.toList());
    }

    /** Returns the request that the calling thread most likely works for, or null. */
    View caller() {
        List<View> callers = callers();
        return callers.isEmpty() ? null : callers.get(callers.size() - 1);
    }

    /** Returns the attribute that the calling thread sees, or null. */
    Attribute find(String name) {
        View own = own();
        return own == null ? visibleState().attributes.get(name) : own.find(name);
    }

    /**
     * Records a read of an attribute in the calling thread's request. A background thread's request is unknown, so its
     * read is recorded in every request that could be the one.
     *
     * @param attribute the result of {@link #find}, which may be null
     */
    void read(String name, Attribute attribute) {
        callers().forEach(view -> view.read(name, attribute));
    }

    void list() {
        callers().forEach(view -> view.history.reads.addListing());
    }

    void use(Attribute attribute) {
        callers().forEach(view -> view.use(attribute));
        // A detached request still sees outdated values. If it is asynchronous, this background thread may be working
        // for it, and may change the attribute based on those values. Such a change must not be saved. So add these
        // requests to the attribute's writers, where View.mustLose looks for them.
        if (own() == null) {
            open.stream()
                    .filter(view -> view.isRunning() && isDetached(view) && view.exchange.isPendingAsync())
                    .forEach(attribute.writers::add);
        }
    }

    /** Sets an attribute, or removes it if the value is null. */
    void set(String name, Object value, boolean excluded) {
        List<View> callers = callers();
        if (callers.stream().anyMatch(view -> view.holds(name, value))) {
            // The request already has this very object under this name, so ignore the assignment. Frameworks routinely
            // assign back the objects that they have read. If that counted as a write, the save would send even an
            // unchanged object, and could overwrite another server's newer value.
            return;
        }
        Attribute shared = visibleState().attribute(name);
        Attribute attribute = own() == null ? shared : own().target(shared);
        // The writers are the requests whose unsaved changes the value may contain. A new string or number contains
        // none, so clear the list. A new object may refer to the previous one, with its changes, so the list stays.
        if (Values.isPlain(value)) {
            attribute.writers.clear();
        }
        attribute.set(value, excluded);
        attribute.changedInBackground =
                own() == null && callers.stream().allMatch(view -> view.letsManagerSave(attribute));
        attribute.removedInBackground = attribute.changedInBackground && value == null;
        if (callers.size() == 1 && !attribute.changedInBackground) {
            callers.get(0).assign(attribute);
        }
        use(attribute);
    }

    /**
     * Returns the {@link State} for the session's new ID, and moves the calling request to that State. The other
     * running requests keep the old State, because they may come from an attacker who knows the old ID.
     *
     * <p>The attributes' Java objects move to the new State too. The exception is an object that only other requests
     * are using: they keep the object, and the new State deserializes the attribute afresh.
     */
    State rotate(Key key) {
        View caller = caller();
        State old = visibleState();
        State next = old.fork(key);
        for (Attribute attribute : List.copyOf(old.attributes.values())) {
            if ((caller != null && caller.uses(attribute)) || others(caller).noneMatch(view -> view.uses(attribute))) {
                next.attributes.put(attribute.name, attribute.copy());
                old.revert(attribute);
            }
        }
        if (caller != null) {
            caller.moveTo(next);
        }
        return next;
    }
}
