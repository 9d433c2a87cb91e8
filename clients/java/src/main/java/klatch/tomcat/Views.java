package klatch.tomcat;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The requests that are using a session, and its current state. It is guarded by the session's lock.
 *
 * <p>It also decides whom the calling thread works for. That is unknown for the application's own threads, so what they
 * use counts for every request.
 */
final class Views {
    /** The state under the session's latest key. */
    volatile State state;

    private final List<View> open = new ArrayList<>();
    private long encodings;

    Views(State state) {
        this.state = state;
    }

    void add(View view) {
        open.add(view);
    }

    void remove(View view) {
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

    /** Returns the state that the calling thread sees. */
    State visibleState() {
        View own = own();
        if (own != null) {
            return own.state;
        }
        State visible = state;
        for (View view : open) {
            if (view.running && view.state == state) {
                return state;
            }
            if (view.running && view.exchange.isPendingAsync()) {
                visible = view.state; // a request from before a login must not see the state after it
            }
        }
        return visible;
    }

    /** Returns the requests that the calling thread may work for, with the likeliest last. */
    private List<View> callers() {
        View own = own();
        if (own != null) {
            return List.of(own);
        }
        State visible = visibleState();
        return open.stream()
                .filter(view -> view.running && view.state == visible && !view.finishing)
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

    void use(Attribute attribute) {
        callers().forEach(view -> view.use(attribute));
    }

    /** Sets an attribute, or removes it if the value is null. */
    void set(String name, Object value, boolean excluded) {
        List<View> callers = callers();
        Attribute attribute = visibleState().attribute(name);
        if (callers.stream().anyMatch(view -> view.holds(name, value))) {
            return; // frameworks set again what they have read, which must not undo another server's change
        }
        attribute.set(value, excluded);
        attribute.unattended = own() == null && callers.stream().allMatch(view -> view.mayLeave(attribute));
        if (callers.size() == 1 && !attribute.unattended) {
            callers.get(0).assign(attribute);
        } else {
            use(attribute);
        }
    }

    /**
     * Returns a state under a new key for the caller. The other requests keep the old state, because they may be an
     * attacker's. All objects move along, except those that only the other requests are using.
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
