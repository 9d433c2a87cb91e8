package klatch.tomcat;

import java.util.ArrayList;
import java.util.ConcurrentModificationException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reads;
import klatch.common.Group;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.Values;

/**
 * One request's use of a session: which attributes it may have changed, and which of them it must save. It is guarded
 * by the session's lock, except for {@link #encode}.
 *
 * <p>Requests share their objects, so nobody can tell who has changed one in place. Each request therefore serializes
 * all that it has used. That may catch another request halfway through a change, but that one serializes it again.
 *
 * <p>Sharing must not undo a change under the lock. A slow page reads the cart, a locked checkout on the same server
 * empties it, and the page then sets a repriced copy of the old cart. That assignment goes to a <em>private</em>
 * attribute, which other requests do not see. klatch validates it against the cart that the page has read, as if the
 * page ran on another server.
 */
final class View {
    /**
     * How far the request has got. A view may skip stages, but never goes back.
     *
     * <pre>{@code
     * LOADING --> IN_USE --> FINISHING ------> ENDED
     *               |                            ^
     *               +------> ENTERING_BLOCK -----+
     * }</pre>
     *
     * The manager's own views never reach the application: they skip IN_USE, and skip FINISHING unless they save.
     */
    enum Stage {
        /** The session is being read or locked. The application does not have it yet. */
        LOADING,
        /** The application has the session. Unless the request fails, it will serialize its objects once more. */
        IN_USE,
        /**
         * Like IN_USE, but the application has called SessionLock.call, and the request is first saving its earlier
         * changes. The response's status is not known yet. The block itself runs in a new view.
         */
        ENTERING_BLOCK,
        /** The request's last save has begun. It does not save what a background thread changes from now on. */
        FINISHING,
        /** The view has left {@link Views}. An attribute may still refer to it, to know what the request had read. */
        ENDED
    }

    /**
     * The request's hold on the session's cluster-wide lock.
     *
     * <pre>{@code
     * NONE --> TAKEN --> HELD --> LOST
     *   ^        |         |        |
     *   +--------+---------+--------+  the request releases the lock
     * }</pre>
     *
     * In all states but NONE, the request has a lock's token, and sends it with each save. When a request takes
     * the lock, any other open view of the session moves from HELD to LOST. Once the view or its session has ended, the
     * state stays as it was.
     */
    enum LockState {
        /** The request does not have the lock. */
        NONE,
        /**
         * The request has the lock, but may have read its session before it got it. Either it goes on to HELD once the
         * session is up to date, or it has only waited for its turn to save, and that save counts as an unlocked one.
         */
        TAKEN,
        /** The request runs under the lock. Other requests leave the objects that it uses for it to save. */
        HELD,
        /**
         * The request has run under the lock, but has failed or kept it too long, or another request has the lock by
         * now. Later requests do not get its unsaved changes. It keeps the token, so that klatch refuses a late save.
         */
        LOST
    }

    /** The request, or null for the manager's own work. */
    final Exchange exchange;
    /** The session's state, unless another request has changed the ID, or this one has been detached. */
    volatile State state;

    final History history = new History();

    private final KlatchSession session;
    private final KlatchManager manager;
    private final Map<String, Attribute> used = new HashMap<>();
    /** The names that it has set or removed since its last save. */
    private final Set<String> assigned = new HashSet<>();
    /** The encodings that have lost a conflict. They are sent again only with a further change. */
    private final Map<Attribute, Object> dropped = new HashMap<>();

    /** The private attributes, including those that the request has yet to assign. */
    private final Map<String, Attribute> privateAttributes = new HashMap<>();

    private volatile Stage stage = Stage.LOADING;
    private volatile LockState lockState = LockState.NONE;

    private boolean hasSaved;
    private long lastEncoding;

    View(KlatchSession session, State state, Exchange exchange) {
        this.session = session;
        this.manager = session.klatch;
        this.state = state;
        this.exchange = exchange;
    }

    Stage stage() {
        return stage;
    }

    /** Moves to a later stage. It does nothing if the view is already there, or further. */
    void advanceTo(Stage next) {
        if (next.compareTo(stage) > 0) {
            stage = next;
        }
    }

    /** Reports whether this view belongs to a request that has got its session, and has not ended. */
    boolean isRunning() {
        return exchange != null && stage != Stage.LOADING && stage != Stage.ENDED;
    }

    /** Reports whether the request is running, and has yet to begin its last save. */
    boolean savesLater() {
        return stage == Stage.IN_USE || stage == Stage.ENTERING_BLOCK;
    }

    LockState lockState() {
        return lockState;
    }

    boolean holdsLock() {
        return lockState == LockState.HELD;
    }

    /** Notes that klatch has granted the lock. */
    void lockTaken() {
        lockState = LockState.TAKEN;
    }

    /** Lets the request run under the lock that it has taken. Its session must be up to date. */
    void holdLock() {
        privateAttributes.clear();
        lockState = LockState.HELD;
    }

    void lockReleased() {
        lockState = LockState.NONE;
    }

    /** Returns an attribute, or null. A request keeps its objects even if one that fails discards them. */
    Attribute find(String name) {
        Attribute own = used.get(name);
        boolean keeps = own != null && (assigned.contains(name) || !Values.isPlain(own.value));
        return keeps ? own : state.attributes.get(name);
    }

    /** Reports whether the request has used this very object as the attribute. */
    boolean holds(String name, Object value) {
        return used.containsKey(name) && used.get(name).value == value && Values.hasIdentity(value);
    }

    boolean uses(Attribute attribute) {
        return used.get(attribute.name) == attribute;
    }

    /** Notes that the application has looked at an attribute, which is null if the state has never had it. */
    void read(String name, Attribute attribute) {
        if (Names.isBookkeeping(name)) {
            return;
        }
        if (!assigned.contains(name)) {
            history.reads.add(name);
        }
        if (attribute != null && !attribute.authors.isEmpty() && attribute.isModified()) {
            // What this request makes of another's unsaved value depends on what that request has read.
            attribute.authors.forEach(author -> history.reads.addAll(author.history.reads));
        }
    }

    /** Returns its reads, and those of each request whose changes it would save. */
    Reads carriedReads() {
        var reads = new Reads();
        reads.addAll(history.reads);
        coauthors().forEach(author -> reads.addAll(author.history.reads));
        own().filter(attribute -> attribute.stored instanceof Group) // to set one member is to keep the others
                .forEach(attribute -> reads.add(attribute.name));
        return reads;
    }

    /** Returns the other requests whose changes it would save. Some may have failed by now. */
    Stream<View> coauthors() {
        return own().filter(Attribute::isUnsaved)
                .flatMap(attribute -> attribute.authors.stream())
                .filter(author -> author != this);
    }

    /** Reports whether another server's change concerns this request, or one whose changes it has. */
    boolean dependsOn(String name, boolean addedOrRemoved) {
        return used.containsKey(name)
                || history.hasRead(name, addedOrRemoved)
                || used.values().stream()
                        .flatMap(attribute -> attribute.authors.stream())
                        .anyMatch(author -> author.history.hasRead(name, addedOrRemoved));
    }

    /** Reports whether the request can go on with its snapshot and its objects as if it had just loaded a revision. */
    boolean isUpToDate(Revision latest) {
        return savesLater()
                && state == session.views.state
                && !history.isPinned()
                && used.values().stream().allMatch(state::contains)
                && state.user.equals(latest.text("user"))
                && state.changesIn(latest).isEmpty();
    }

    boolean overlaps(View other) {
        return used.values().stream().anyMatch(other::uses);
    }

    void use(Attribute attribute) {
        attribute.authors.add(this);
        if (used.put(attribute.name, attribute) != attribute) {
            useGroup(attribute);
        }
    }

    private void useGroup(Attribute attribute) {
        for (Attribute member : state.groupOf(attribute)) {
            if (member.decoded && member.value != null) {
                used.putIfAbsent(member.name, member);
                member.authors.add(this);
            }
        }
    }

    /** Notes that a lock holder is about to change the stored value of an attribute, or may yet. */
    void yieldToHolder(Attribute shared) {
        // Like a blind assignment, a login or logout may replace a change under the lock.
        if (history.hasRead(shared.name, false) && !manager.users.isIdentifiedBy(shared.name)) {
            privateAttributes.putIfAbsent(shared.name, shared.reverted());
        }
    }

    boolean isPrivate(Attribute attribute) {
        return privateAttributes.get(attribute.name) == attribute;
    }

    /** Returns the attribute that an assignment of this request changes: a private one, or else the shared one. */
    Attribute target(Attribute shared) {
        if (!holdsLock() && isUsedByHolder(shared)) {
            yieldToHolder(shared);
        }
        return privateAttributes.getOrDefault(shared.name, shared);
    }

    private boolean isUsedByHolder(Attribute attribute) {
        return session.views.others(this).anyMatch(other -> other.holdsLock() && other.uses(attribute));
    }

    void assign(Attribute attribute) {
        use(attribute);
        assigned.add(attribute.name);
    }

    /** Reports whether it is an unlocked event stream or download, whose next save may be hours away. */
    boolean isStreaming() {
        return isRunning() && !holdsLock() && !state.hasNewKey() && exchange.isCommitted();
    }

    /** Reports whether the manager may save what a thread has set. A login needs the request's proof. */
    boolean mayLeave(Attribute attribute) {
        return isStreaming() && (attribute.value == null || !manager.users.isIdentifiedBy(attribute.name));
    }

    /** Takes over what was set while no request could save it. */
    void adoptUnattended() {
        for (Attribute attribute : state.select(attribute -> attribute.unattended)) {
            attribute.unattended = false;
            use(attribute);
        }
    }

    /** Takes over the objects of the request's previous view that are still current. The application may have them. */
    void adoptObjects(View previous) {
        for (Attribute attribute : state.select(previous::uses)) {
            if (!Values.isPlain(attribute.value)) {
                read(attribute.name, attribute);
                use(attribute);
            }
        }
    }

    /** Leaves its changes to the next request. */
    void postpone() {
        used.values().forEach(attribute -> attribute.unattended |= attribute.isUnsaved());
    }

    /** Gives up the attributes that another server has changed, or that a detached request has taken along. */
    void forgetSuperseded() {
        used.values().removeIf(attribute -> !state.contains(attribute));
    }

    /** Reports whether an object is saved without setAttribute: it has changed in place, or a linked one has. */
    private boolean isOnlyRead(Attribute attribute) {
        return !assigned.contains(attribute.name) && !Values.isPlain(attribute.value);
    }

    /**
     * Returns the objects whose encoding has changed, although the request may only have read them. Either it has linked
     * or unlinked them, or they keep their length and serialize differently each time, as when writeObject adds the
     * time. The caller holds no lock.
     */
    Set<String> possiblyUnchanged() {
        var names = new HashSet<String>();
        var sameLength = new HashMap<Attribute, Object>();
        synchronized (session.lock) {
            own().filter(Attribute::isUnsaved).filter(this::isOnlyRead).forEach(attribute -> {
                if (!Group.membersOf(attribute.encoded).equals(Group.membersOf(attribute.stored))) {
                    names.add(attribute.name);
                } else if (Encoder.lengthOf(attribute.encoded) == Encoder.lengthOf(attribute.stored)) {
                    sameLength.put(attribute, attribute.encoded);
                }
            });
        }
        if (!sameLength.isEmpty()) {
            encode(false);
        }
        synchronized (session.lock) {
            sameLength.forEach((attribute, first) -> {
                if (!attribute.encoded.equals(first)) {
                    names.add(attribute.name);
                }
            });
        }
        return names;
    }

    /** Continues in another state, with the same objects. */
    void moveTo(State next) {
        used.replaceAll((name, attribute) -> attribute.copy());
        next.attributes.putAll(used);
        privateAttributes.clear();
        state = next;
    }

    /** Encodes the values that the request may have changed. It runs application code, so the caller holds no lock. */
    void encode(boolean last) {
        try (var locks = new VaadinLocks(manager)) {
            vaadinSessions().forEach(locks::acquire);
            if (locks.holdsAny()) {
                // Their clicks are saved as processed, so all their effects must be saved too.
                carry(() -> session.views.others(this));
            }
            encodeOwn(last);
            // A page that saves the item that another request has put in the cart must save that request's total too.
            if (carry(this::coauthors)) {
                vaadinSessions().forEach(locks::acquire);
                encodeOwn(false);
            }
        }
    }

    /** Returns the VaadinSessions that it saves, in the order in which to lock them. */
    private Map<String, Object> vaadinSessions() {
        var sessions = new TreeMap<String, Object>();
        synchronized (session.lock) {
            own().filter(attribute -> !attribute.excluded && VaadinLocks.isSession(attribute.value))
                    .forEach(attribute -> sessions.put(attribute.name, attribute.value));
        }
        return sessions;
    }

    /** Takes on what other requests have used, unless only they may save it, and reports whether any of it is new. */
    private boolean carry(Supplier<Stream<View>> others) {
        synchronized (session.lock) {
            int before = used.size();
            for (View other : others.get().collect(Collectors.toSet())) {
                state.select(other::shares).forEach(attribute -> used.putIfAbsent(attribute.name, attribute));
            }
            return used.size() > before;
        }
    }

    private boolean shares(Attribute attribute) {
        return attribute.decoded && uses(attribute) && !holdsLock() && !setsUser(attribute) && !hasPrivateChanges();
    }

    private boolean hasPrivateChanges() {
        return privateAttributes.values().stream().anyMatch(this::uses);
    }

    private void encodeOwn(boolean last) {
        var values = new HashMap<String, Object>();
        List<Attribute> attributes;
        Set<Attribute> excluded;
        long number;
        synchronized (session.lock) {
            if (last) {
                advanceTo(Stage.FINISHING);
            }
            List.copyOf(used.values()).forEach(this::useGroup); // another request may have linked them since
            attributes = own().collect(Collectors.toList());
            attributes.forEach(attribute -> values.put(attribute.name, attribute.excluded ? null : attribute.value));
            excluded =
                    attributes.stream().filter(attribute -> attribute.excluded).collect(Collectors.toSet());
            number = session.views.nextEncoding();
            lastEncoding = number;
        }
        if (attributes.isEmpty()) {
            return;
        }
        var encoder = new Encoder(manager, values);
        var users = new HashMap<String, String>();
        values.forEach((name, value) -> users.put(name, manager.users.namedBy(name, value)));
        var warnings = new ArrayList<Runnable>();
        boolean changed;
        synchronized (session.lock) {
            for (Attribute attribute : attributes) {
                KlatchException failure = encoder.failures.get(attribute.name);
                if (excluded.contains(attribute)) {
                    attribute.setEncoded(number, attribute.placeholder(), "");
                } else if (failure == null) {
                    attribute.setEncoded(number, encoder.encoded.get(attribute.name), users.get(attribute.name));
                } else if (!isCausedByOverlap(failure, attribute, number)) {
                    warnings.add(tolerate(failure, attribute, number));
                }
            }
            changed = hasChanges();
        }
        warnings.forEach(Runnable::run);
        if (changed) {
            encoder.warnAboutSharedObjects();
        }
        if (changed && values.keySet().stream().anyMatch(manager.users::isIdentifiedBy)) {
            manager.users.names().forEach(name -> session.peek(state, name)); // any of them may name the user
        }
    }

    /** Keeps an object that could not be serialized in this JVM, and returns the warning. If it may not, it throws. */
    private Runnable tolerate(KlatchException failure, Attribute attribute, long number) {
        if (manager.users.isIdentifiedBy(attribute.name)) {
            throw failure;
        }
        boolean busy = failure.getCause() instanceof ConcurrentModificationException;
        if (busy && !holdsLock() && isOnlyRead(attribute)) { // a failure would take it from the thread that changes it
            attribute.unattended = true;
            return () -> manager.warnings.busy(attribute.name);
        }
        if (busy || manager.getContext().getDistributable()) {
            throw failure;
        }
        attribute.setEncoded(number, attribute.placeholder(), "");
        return () -> manager.warnings.notSerializable(attribute.name, failure.getCause());
    }

    /** Reports whether another request may have disturbed an encoding, and makes a later one. */
    private boolean isCausedByOverlap(KlatchException failure, Attribute attribute, long number) {
        return failure.getCause() instanceof RuntimeException
                && (attribute.isEncodedAfter(number)
                        || session.views
                                .others(this)
                                .anyMatch(other -> other.uses(attribute) && other.encodesAfter(number)));
    }

    private boolean encodesAfter(long number) {
        return stage != Stage.FINISHING || lastEncoding > number;
    }

    /** Returns the attributes that it has used, except those that another request is going to save. */
    private Stream<Attribute> own() {
        return used.values().stream()
                .filter(attribute -> assigned.contains(attribute.name)
                        || session.views.others(this).noneMatch(other -> other.reserves(attribute)));
    }

    /** Reports whether only this request may save an attribute, because klatch must check its lock or its login. */
    private boolean reserves(Attribute attribute) {
        return uses(attribute) && ((holdsLock() && stage != Stage.FINISHING) || setsUser(attribute));
    }

    private boolean setsUser(Attribute attribute) {
        return assigned.contains(attribute.name) && manager.users.isIdentifiedBy(attribute.name);
    }

    /** Reports whether there is anything to save. Equal values count only if the request changes something else. */
    boolean hasChanges() {
        return state.hasNewKey() || own().anyMatch(this::needsSave);
    }

    private boolean needsSave(Attribute attribute) {
        // JSP tags remove their variables from all scopes, so removing what is absent must not cost a call.
        boolean setAgain = hasSaved && attribute.value != null && assigned.contains(attribute.name);
        return (setAgain || attribute.isUnsaved()) && !attribute.encoded.equals(dropped.get(attribute));
    }

    /** Returns what has changed, and all that the request has set. */
    private Stream<Attribute> writes() {
        return own().filter(attribute -> attribute.isUnsaved() || assigned.contains(attribute.name));
    }

    /** Reports whether the next save removes the session's user. */
    boolean logsOut() {
        List<Attribute> accepted =
                writes().filter(attribute -> !isRejected(attribute)).collect(Collectors.toList());
        return !state.user.isEmpty()
                && Change.userAfter(manager.users, state, accepted).isEmpty();
    }

    /** Returns the attributes of the next save. */
    List<Attribute> beginSave() {
        if (logsOut()) { // a thief must not keep a logout out by making a request fail that shares its objects
            used.values().removeIf(this::isRejected);
        }
        List<Attribute> writes = writes().collect(Collectors.toList());
        writes.forEach(Attribute::beginSave);
        return writes;
    }

    /**
     * Reports whether the next save has changes that must not be stored. They are from a request that has failed or lost
     * its lock, or a thread may have made them for a detached request, whose reads this snapshot cannot show.
     */
    boolean mustLose() {
        if (logsOut()) {
            return false;
        }
        boolean hasDetachedAuthor =
                !holdsLock() && state == session.views.state && coauthors().anyMatch(session.views::isDetached);
        return hasDetachedAuthor || writes().anyMatch(this::isRejected);
    }

    private boolean isRejected(Attribute attribute) {
        boolean removed = attribute.value == null && assigned.contains(attribute.name);
        return attribute.rejected && !removed;
    }

    /** Notes that its changes have lost a conflict. The request keeps its objects, but later ones do not get them. */
    void drop() {
        own().forEach(attribute -> dropped.put(attribute, attribute.encoded));
        own().forEach(this::revertAfterChangeOfId);
        session.views.detach(List.of(this));
    }

    /** Hides a change in place from later requests, if another request's login has taken the object to a new ID. */
    private void revertAfterChangeOfId(Attribute attribute) {
        State latest = session.views.state;
        if (latest.key.equals(state.key) || !attribute.isUnsaved() || Values.isPlain(attribute.value)) {
            return;
        }
        Attribute moved = latest.attribute(attribute.name);
        if (moved.value == attribute.value && !isUsedByHolder(moved)) {
            latest.revert(moved);
        }
    }

    /** Ends the request's authorship, except of unsaved changes that another request might still save. */
    void leave(boolean failed) {
        for (Attribute attribute : used.values()) {
            if (!failed && !attribute.isUnsaved()) {
                attribute.authors.removeIf(author -> !author.isRunning());
            }
        }
    }

    /** Notes a successful save. The state has yet to apply it. */
    void saved(List<Attribute> sent) {
        sent.stream().filter(Attribute::sendsChange).forEach(this::publish);
        dropped.clear();
        assigned.clear();
        hasSaved = true;
    }

    /** Lets the other requests know of a saved change. */
    private void publish(Attribute attribute) {
        if (privateAttributes.remove(attribute.name, attribute)) {
            state.attributes.put(attribute.name, attribute);
        }
        if (holdsLock()) {
            session.views
                    .runningIn(state)
                    .filter(other -> other != this)
                    .forEach(other -> other.yieldToHolder(attribute));
        }
    }

    /**
     * Forgets the assignments that needed no save, because their values were equal. Once the request has released the
     * lock, its next save would otherwise send them, and overwrite what the next holder has changed.
     */
    void forgetAssignments() {
        assigned.clear();
    }

    /** Hides the request's unsaved changes from later requests. Those that share its objects save them or fail too. */
    void discard() {
        own().forEach(attribute -> {
            attribute.rejected |= holdsLock() || setsUser(attribute);
            if (holdsLock() || !isUsedByHolder(attribute)) {
                state.revert(attribute);
            }
            revertAfterChangeOfId(attribute);
        });
        if (holdsLock()) {
            lockState = LockState.LOST;
        }
    }
}
