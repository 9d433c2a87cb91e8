package klatch.manager;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.manager.View.LockState;
import klatch.manager.View.Stage;
import klatch.session.Changes;
import klatch.session.RemoteSession.Outcome;
import klatch.session.Stamps;
import klatch.session.WebRequest;
import klatch.session.Write;

/**
 * The manager's side of one save. The session's requests on this server share their objects, so each attempt holds
 * {@link SharedSession#saving}, and collects the changes afresh.
 */
final class Save implements Changes {
    private final StoredSession stored;
    private final SharedSession session;
    private final View view;
    private final boolean releases;
    private final boolean mayWait;

    /**
     * Whether the snapshot gets a made-up conflict, so that klatch does not store the changes. For example, a page has
     * only displayed the cart, but the cart serializes differently each time, and so looks changed. An ordinary save
     * would overwrite a newer cart from another server.
     */
    private boolean yields;

    private State state;
    private List<Attribute> attributes = List.of();
    private Change change;

    Save(StoredSession stored, boolean releases, boolean mayWait) {
        this.stored = stored;
        this.releases = releases;
        this.mayWait = mayWait;
        session = stored.session;
        view = stored.view;
    }

    @Override
    public Write guard(boolean withContent, Supplier<Write> attempt) {
        boolean repeatsPage = withContent && List.of("GET", "HEAD").contains(view.exchange.method());
        Set<String> possiblyUnchanged = repeatsPage ? view.possiblyUnchanged() : Set.of();
        session.saving.lock();
        try {
            yields = !possiblyUnchanged.isEmpty() && isChangedElsewhere(possiblyUnchanged);
            return attempt.get();
        } finally {
            synchronized (session.lock) {
                for (Attribute attribute : attributes) {
                    attribute.sending = null;
                }
            }
            attributes = List.of();
            session.saving.unlock();
        }
    }

    /**
     * Asks klatch whether another server has changed one of the attributes. No save of this server may be in flight,
     * because its changes would look like another server's. If the read fails, the save meets the same error.
     */
    private boolean isChangedElsewhere(Set<String> names) {
        Revision latest = stored.remote.peek(view.state.storedKey, true);
        synchronized (session.lock) {
            return latest != null && names.stream().anyMatch(view.state.changesIn(latest)::containsKey);
        }
    }

    @Override
    public Write prepare(boolean withContent) {
        synchronized (session.lock) {
            state = view.state;
            if (!stored.hasChanges()) {
                return null;
            }
            attributes = view.beginSave();
            change = new Change(session.klatch, view, attributes);
            boolean mustLose = view.mustLose();
            if (mustLose && !mayLose()) {
                throw new KlatchException(409, "The session has changes of a failed or outdated request", null);
            }
            yields |= mustLose;
            change.needsContent =
                    change.storedKey != null && (mustLose || !view.history.equalsStoredVersion(state, change));
            if (change.needsContent && !withContent) {
                return change;
            }
            change.snapshot = snapshot(withContent);
            change.carried = view.otherWriters()
                    .<WebRequest>map(writer -> writer.exchange)
                    .filter(Objects::nonNull)
                    .collect(Collectors.toList());
        }
        change.written = Revision.toWire(change.values);
        change.releases = releases;
        return change;
    }

    /**
     * Reports whether the save may be sent with a made-up conflict. That is only for ordinary saves, which klatch may
     * drop. The result is false in these cases:
     *
     * <ul>
     *   <li>The request holds the lock, or has lost it. Its changes must not be dropped silently.
     *   <li>The session is new or has a new ID, or the save changes the user. klatch may store such a save despite a
     *       conflict.
     * </ul>
     */
    private boolean mayLose() {
        boolean isLockedSave = view.holdsLock() || view.lockState() == LockState.LOST;
        return !isLockedSave
                && change.key.equals(stored.credentials.requestedKey)
                && change.user.equals(change.previousUser)
                && !change.logsInGuest;
    }

    private Snapshot snapshot(boolean withContent) {
        if (change.storedKey == null) {
            return view.exchange == null
                    ? null
                    : Snapshot.empty(Set.of(Names.TIMEOUT)).withStatus(view.exchange.status());
        }
        Snapshot snapshot = view.history.snapshot(state, change);
        if (view.lockState() == LockState.TAKEN) {
            snapshot.waited();
        }
        snapshot.withReads(state.toWire(view.readsToValidate()));
        if (view.exchange != null) {
            snapshot.withStatus(view.stage() == Stage.ENTERING_BLOCK ? 200 : view.exchange.status());
        }
        if (!withContent) {
            return snapshot;
        }
        snapshot.withContent(view.history.content(state, change));
        return yields && mayLose() ? snapshot.yielding() : snapshot;
    }

    @Override
    public void findStamps(Stamps stamps) {
        var changed = new ArrayList<Attribute>();
        synchronized (session.lock) {
            attributes.stream().filter(Attribute::sendsChange).forEach(attribute -> changed.add(attribute.copy()));
        }
        for (Attribute attribute : changed) {
            Supplier<Object> previous = () -> session.klatch
                    .decoder
                    .decode(attribute.name, attribute.stored)
                    .get(attribute.name);
            stamps.examine(attribute.name, attribute.value, attribute.stored == Attribute.REMOVED ? null : previous);
        }
    }

    @Override
    public void accept(Write write, Reply reply) {
        Revision result = Revision.of(reply);
        stored.confirmed = view.state;
        synchronized (session.lock) {
            if (reply.isDropped()) {
                view.drop();
                // klatch has dropped the changes, but has still saved the independent attributes, such as a flash
                // message. The browser's version cookie must have that save's version, or the next request could read
                // an older version without those attributes.
                view.state.lastSaved = result.number("version");
            } else {
                view.saved(attributes);
                view.state.saved(result, attributes, write.written);
                view.noteUser();
                session.views.runningIn(view.state).forEach(other -> other.history.afterSharedSave(result));
                view.history.afterOwnSave(reply.savedVersion(), write.written);
            }
            if (releases) {
                view.lockReleased();
            }
        }
    }

    @Override
    public boolean lose() {
        if (view.exchange == null || view.state.hasNewKey()) {
            return false;
        }
        synchronized (session.lock) {
            view.drop();
        }
        return view.stage() != Stage.ENTERING_BLOCK;
    }

    @Override
    public boolean willWait() {
        return mayWait;
    }

    @Override
    public String explain(Reply reply, String message) {
        if (reply.status() == 413) {
            return message + "; largest in this save, before compression: " + change.describeLargest();
        }
        synchronized (session.lock) {
            return view.state.translate(message);
        }
    }

    /** Ends the session in this JVM, as {@code invalidate()} does, if the save has ended it in klatch. */
    Outcome finish(Outcome outcome) {
        if (outcome == Outcome.ENDED) {
            session.endGone(state, true);
        }
        return outcome;
    }
}
