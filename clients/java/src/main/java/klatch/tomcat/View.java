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
 * by {@link KlatchSession#lock}, except for {@link #encode} and {@link #possiblyUnchanged}.
 *
 * <p>Requests on one server share their objects, so nobody can tell which of them has changed one in place. Each
 * request therefore serializes all the objects that it has used. It may catch a cart that another request is halfway
 * through changing, but that request serializes the cart again when it saves.
 *
 * <p>Sharing must not undo a change made under the lock. A slow page reads the cart, a locked checkout on the same
 * server empties it, and the page then sets a repriced copy of the old cart. That assignment goes to a <em>private</em>
 * attribute, which other requests do not see. klatch validates it against the cart that the page has read, as if the
 * page ran on another server.
 */
final class View {
    /**
     * The request's stage. A view may skip stages, but never goes back.
     *
     * <pre>{@code
     * LOADING --> IN_USE --> FINISHING ------> ENDED
     *               |                            ^
     *               +------> ENTERING_BLOCK -----+
     * }</pre>
     *
     * The manager also opens views for its own reads and saves, outside any request. Those skip IN_USE, and skip
     * FINISHING unless they save.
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
        /**
         * The request no longer uses this view. {@link Attribute#writers} may still list it, because the save of the
         * request's changes must report what the request had read.
         */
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
         * The request has the lock, but its snapshot may be from before the lock. A locked path or block moves on to
         * HELD once its snapshot is up to date. An unlocked request that has taken the lock only to wait for its turn
         * to save stays in TAKEN, and its save counts as an unlocked one.
         */
        TAKEN,
        /** The request runs under the lock. Other requests leave the objects that it uses for it to save. */
        HELD,
        /**
         * The request has run under the lock, but has failed, has held the lock too long, or has lost it to another
         * request. Later requests do not get its unsaved changes. It still sends the lock's token, so that klatch
         * refuses a late save.
         */
        LOST
    }

    /** The request, or null if the manager itself is reading or saving the session, as before an eviction. */
    final Exchange exchange;
    /**
     * The session's attributes as this request sees them. Normally that is the shared {@link Views#state}. The request
     * has a separate State if another request has changed the ID, or if this request is outdated and has been
     * {@linkplain Views#detach detached}.
     */
    volatile State state;

    final History history = new History();

    private final KlatchSession session;
    private final KlatchManager manager;
    /**
     * The attributes that the request may have changed: those that it has assigned, and those whose objects
     * getAttribute has returned to it, since it can change an object in place.
     */
    private final Map<String, Attribute> used = new HashMap<>();
    /** The names that the request has set or removed since its last save. */
    private final Set<String> assigned = new HashSet<>();
    /**
     * The encoded values that this request has sent in a save that lost a conflict. If the request saves again, these
     * values alone must not cause another call.
     */
    private final Map<Attribute, Object> dropped = new HashMap<>();

    /**
     * Private copies of attributes, which receive this request's assignments in place of the shared attributes, so that
     * it cannot undo a change made under the lock. A copy is added when a lock holder changes or uses an attribute that
     * this request has read. The copy stays unused if this request never assigns the attribute.
     */
    private final Map<String, Attribute> privateAttributes = new HashMap<>();

    private volatile Stage stage = Stage.LOADING;
    private volatile LockState lockState = LockState.NONE;

    /**
     * Whether a save of this request has succeeded. From then on, even assigning an equal value causes another save.
     */
    private boolean hasSaved;
    /** The {@linkplain Views#nextEncoding sequence number} of the request's latest serialization. */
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

    /** Reports whether this view belongs to a request that has loaded or created its session, and has not ended. */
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

    /**
     * Returns the attribute that the request sees, or null. Once the request has assigned a value or read a mutable
     * object, it goes on seeing that value, even if another request fails and the shared attribute goes back to the
     * stored value.
     */
    Attribute find(String name) {
        Attribute own = used.get(name);
        boolean keeps = own != null && (assigned.contains(name) || !Values.isPlain(own.value));
        return keeps ? own : state.attributes.get(name);
    }

    /** Reports whether the request already has this very object, and not just an equal one, under that name. */
    boolean holds(String name, Object value) {
        return used.containsKey(name) && used.get(name).value == value && Values.hasIdentity(value);
    }

    boolean uses(Attribute attribute) {
        return used.get(attribute.name) == attribute;
    }

    /**
     * Notes that the application has looked at an attribute. The argument is null if the session has no such attribute.
     */
    void read(String name, Attribute attribute) {
        if (Names.isBookkeeping(name)) {
            return;
        }
        if (!assigned.contains(name)) {
            history.reads.add(name);
        }
        if (attribute != null && !attribute.writers.isEmpty() && attribute.isModified()) {
            // Another request has computed total from cart, and has not saved yet. By reading that total, this request
            // depends on cart too.
            attribute.writers.forEach(writer -> history.reads.addAll(writer.history.reads));
        }
    }

    /**
     * Returns the reads against which klatch must validate the next save. If that save includes other requests' changes
     * to shared objects, it depends on their reads too.
     */
    Reads readsToValidate() {
        var reads = new Reads();
        reads.addAll(history.reads);
        otherWriters().forEach(writer -> reads.addAll(writer.history.reads));
        // Linked attributes are stored together, so a save of one also writes back the others as they were read.
        toSave().filter(attribute -> attribute.stored instanceof Group).forEach(attribute -> reads.add(attribute.name));
        return reads;
    }

    /** Returns the other requests whose changes this one's save would include. Some may have failed by now. */
    Stream<View> otherWriters() {
        return toSave().filter(Attribute::isUnsaved)
                .flatMap(attribute -> attribute.writers.stream())
                .filter(writer -> writer != this);
    }

    /**
     * Reports whether another server's change to an attribute makes this request outdated. That is so if this request
     * has used or read the attribute. It is also so if this request shares some object with a request that has read the
     * attribute, and may have changed the object accordingly.
     */
    boolean dependsOn(String name, boolean addedOrRemoved) {
        return used.containsKey(name)
                || history.hasRead(name, addedOrRemoved)
                || used.values().stream()
                        .flatMap(attribute -> attribute.writers.stream())
                        .anyMatch(writer -> writer.history.hasRead(name, addedOrRemoved));
    }

    /**
     * Reports whether the request's snapshot and user still equal the stored session's, so that the request can enter a
     * locked block without a reload.
     *
     * @param latest the session as klatch has returned it with the lock
     */
    boolean isUpToDate(Revision latest) {
        return savesLater()
                && state == session.views.state
                && !history.hasOwnSnapshot()
                && used.values().stream().allMatch(state::contains)
                && state.user.equals(latest.text("user"))
                && state.changesIn(latest).isEmpty();
    }

    /** Reports whether this request and the other one have used the same Attribute object, and so share its value. */
    boolean overlaps(View other) {
        return used.values().stream().anyMatch(other::uses);
    }

    /** Notes that the request may change an attribute, and through it those that are linked with it. */
    void use(Attribute attribute) {
        attribute.writers.add(this);
        if (used.put(attribute.name, attribute) != attribute) {
            useGroup(attribute);
        }
    }

    private void useGroup(Attribute attribute) {
        for (Attribute member : state.groupOf(attribute)) {
            if (member.decoded && member.value != null) {
                used.putIfAbsent(member.name, member);
                member.writers.add(this);
            }
        }
    }

    /**
     * Gives this request a private copy of an attribute that it has read, because a lock holder is changing the
     * attribute or may do so. The copy has the stored value from before that change. If this request assigns the
     * attribute later, klatch validates its save against that old value, so the save cannot undo the holder's change.
     */
    void preparePrivateCopy(Attribute shared) {
        // Two kinds of assignment are allowed to replace a change made under the lock, and so need no copy: one without
        // an earlier read, and one to an attribute that names the user, as in a login or logout.
        if (history.hasRead(shared.name, false) && !manager.users.isIdentifiedBy(shared.name)) {
            privateAttributes.putIfAbsent(shared.name, shared.reverted());
        }
    }

    boolean isPrivate(Attribute attribute) {
        return privateAttributes.get(attribute.name) == attribute;
    }

    /**
     * Returns the attribute that this request's setAttribute must change: the request's private copy if it needs one,
     * or else the attribute that all requests share.
     */
    Attribute target(Attribute shared) {
        if (!holdsLock() && isUsedByHolder(shared)) {
            preparePrivateCopy(shared);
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

    /**
     * Reports whether the request has sent its headers, and has neither the lock nor an unsaved ID. It may be an event
     * stream or a download, whose next save is hours away.
     */
    boolean isStreaming() {
        return isRunning() && !holdsLock() && !state.hasNewKey() && exchange.isCommitted();
    }

    /**
     * Reports whether the manager may save what a background thread has set, instead of leaving it for this request's
     * next save, which may be hours away. A login is always left for the request: klatch needs the request's
     * Klatch-Proof to refuse the login if the user has logged out since the request read the session.
     */
    boolean letsManagerSave(Attribute attribute) {
        return isStreaming() && (attribute.value == null || !manager.users.isIdentifiedBy(attribute.name));
    }

    /** Makes this view responsible for saving what background threads have changed. */
    void adoptBackgroundChanges() {
        for (Attribute attribute : state.select(attribute -> attribute.changedInBackground)) {
            attribute.changedInBackground = false;
            use(attribute);
        }
    }

    /**
     * Marks the objects that the request has read before a locked block as read and used in the block too, unless the
     * reload has replaced them. The application may still have the cart in a variable, and change it in the block.
     */
    void adoptObjects(View previous) {
        for (Attribute attribute : state.select(previous::uses)) {
            if (!Values.isPlain(attribute.value)) {
                read(attribute.name, attribute);
                use(attribute);
            }
        }
    }

    /**
     * Marks the changes that the manager could not save as pending again, so that the session's next request or the
     * manager's next attempt saves them.
     */
    void postpone() {
        used.values().forEach(attribute -> attribute.changedInBackground |= attribute.isUnsaved());
    }

    /**
     * Takes attributes out of the manager's save if the session no longer contains them: another server has replaced
     * them meanwhile, or an outdated request has taken them along when it was {@linkplain Views#detach detached}.
     */
    void forgetReplaced() {
        used.values().removeIf(attribute -> !state.contains(attribute));
    }

    /**
     * Reports whether an attribute holds an object that the request has not passed to setAttribute. Such an attribute
     * needs a save only if its object, or that of a linked attribute, has changed in place.
     */
    private boolean isUnassignedObject(Attribute attribute) {
        return !assigned.contains(attribute.name) && !Values.isPlain(attribute.value);
    }

    /**
     * Returns the attributes whose serialized form has changed, although the request may only have read them. A page
     * must not overwrite another server's change with such a value. There are two cases. In the first, the set of
     * attributes that are linked with this one has changed. In the second, each serialization gives different bytes of
     * the same length, as when writeObject adds the current time.
     *
     * <p>This method may serialize the objects again, so the caller must not hold {@link KlatchSession#lock}.
     */
    Set<String> possiblyUnchanged() {
        var names = new HashSet<String>();
        var sameLength = new HashMap<Attribute, Object>();
        synchronized (session.lock) {
            toSave().filter(Attribute::isUnsaved)
                    .filter(this::isUnassignedObject)
                    .forEach(attribute -> {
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

    /** Moves the request to the {@link State} of the session's new ID, along with the objects that it has used. */
    void moveTo(State next) {
        used.replaceAll((name, attribute) -> {
            Attribute copy = attribute.copy();
            copy.rejected = attribute.rejected;
            return copy;
        });
        next.attributes.putAll(used);
        privateAttributes.clear();
        state = next;
    }

    /**
     * Encodes the values that the request may have changed. Serialization runs application code, so the caller must not
     * hold {@link KlatchSession#lock}.
     *
     * @param last whether this begins the request's last save
     */
    void encode(boolean last) {
        try (var locks = new VaadinLocks(manager)) {
            vaadinSessions().forEach(locks::acquire);
            if (locks.holdsAny()) {
                // The VaadinSession that is about to be saved may record another tab's click as processed. So also save
                // what that click has changed in other attributes, or a crash would lose those changes for good.
                alsoSaveFor(() -> session.views.others(this));
            }
            encodeOnce(last);
            // Suppose that another request has added an item to the shared cart, and has updated the attribute total.
            // If this request saves the cart, it must save total too, or the two would not match.
            if (alsoSaveFor(this::otherWriters)) {
                vaadinSessions().forEach(locks::acquire);
                encodeOnce(false);
            }
        }
    }

    /**
     * Returns the VaadinSessions that the request saves, sorted by name so that all requests lock them in one order.
     */
    private Map<String, Object> vaadinSessions() {
        var sessions = new TreeMap<String, Object>();
        synchronized (session.lock) {
            toSave().filter(attribute -> !attribute.excluded && VaadinLocks.isSession(attribute.value))
                    .forEach(attribute -> sessions.put(attribute.name, attribute.value));
        }
        return sessions;
    }

    /**
     * Adds the attributes that other requests have used to this request's save, as far as {@link #letsOthersSave}
     * allows. It reports whether it has added any.
     */
    private boolean alsoSaveFor(Supplier<Stream<View>> others) {
        synchronized (session.lock) {
            int before = used.size();
            for (View other : others.get().collect(Collectors.toSet())) {
                state.select(other::letsOthersSave).forEach(attribute -> used.putIfAbsent(attribute.name, attribute));
            }
            return used.size() > before;
        }
    }

    /**
     * Reports whether another request may save an attribute that this request has used. That is forbidden if this
     * request holds the lock, has set the user through this attribute, or has assigned one of its
     * {@link #privateAttributes}. klatch can validate such changes only in this request's own save.
     */
    private boolean letsOthersSave(Attribute attribute) {
        return attribute.decoded && uses(attribute) && !holdsLock() && !setsUser(attribute) && !hasPrivateChanges();
    }

    private boolean hasPrivateChanges() {
        return privateAttributes.values().stream().anyMatch(this::uses);
    }

    private void encodeOnce(boolean last) {
        var values = new HashMap<String, Object>();
        List<Attribute> attributes;
        Set<Attribute> excluded;
        long number;
        synchronized (session.lock) {
            if (last) {
                advanceTo(Stage.FINISHING);
            }
            // Since this request read its objects, another request may have linked them with further attributes. Linked
            // attributes must be serialized together, so add those.
            List.copyOf(used.values()).forEach(this::useGroup);
            attributes = toSave().collect(Collectors.toList());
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
                    warnings.add(handleFailure(failure, attribute, number));
                }
            }
            changed = hasChanges();
        }
        warnings.forEach(Runnable::run);
        if (changed) {
            encoder.warnAboutSharedObjects();
        }
        if (changed && values.keySet().stream().anyMatch(manager.users::isIdentifiedBy)) {
            // Several attributes can name the user, such as Spring Security's and Shiro's. If this save clears one of
            // them, the user comes from the next. So decode them all, for Change.userAfter.
            manager.users.names().forEach(name -> session.peek(state, name));
        }
    }

    /**
     * Handles an object that could not be serialized. Normally the object stays in this JVM, and the returned Runnable
     * logs a warning. If the request must fail instead, as in a distributable application, this method throws the
     * failure.
     */
    private Runnable handleFailure(KlatchException failure, Attribute attribute, long number) {
        if (manager.users.isIdentifiedBy(attribute.name)) {
            throw failure;
        }
        boolean busy = failure.getCause() instanceof ConcurrentModificationException;
        // For example, a page polls a job object that a background thread keeps changing. Failing the page would reset
        // the job to its stored value, and the thread's work would be lost. So leave the job for a later save.
        if (busy && !holdsLock() && isUnassignedObject(attribute)) {
            attribute.changedInBackground = true;
            return () -> manager.warnings.busy(attribute.name);
        }
        if (busy || manager.getContext().getDistributable()) {
            throw failure;
        }
        attribute.setEncoded(number, attribute.placeholder(), "");
        return () -> manager.warnings.notSerializable(attribute.name, failure.getCause());
    }

    /**
     * Reports whether a failure to serialize can be ignored. Another request may have caused it by changing the object
     * during the serialization, as by adding to a list. The failure is harmless if a later serialization of the object
     * has succeeded, or another request is still going to serialize it.
     */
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

    /**
     * Returns the attributes that the request has used, without the shared objects that another request must save
     * itself.
     */
    private Stream<Attribute> toSave() {
        return used.values().stream()
                .filter(attribute -> assigned.contains(attribute.name)
                        || session.views.others(this).noneMatch(other -> other.mustSaveItself(attribute)));
    }

    /**
     * Reports whether other requests must leave an attribute for this request to save, because it holds the lock or has
     * set the user. Only this request's save has the lock's token and the Klatch-Proof, with which klatch checks that
     * the lock is still held, and that a login does not undo a logout.
     */
    private boolean mustSaveItself(Attribute attribute) {
        return uses(attribute) && ((holdsLock() && stage != Stage.FINISHING) || setsUser(attribute));
    }

    private boolean setsUser(Attribute attribute) {
        return assigned.contains(attribute.name) && manager.users.isIdentifiedBy(attribute.name);
    }

    /**
     * Reports whether there is anything to save. Until the request has saved once, assigning a value that equals the
     * stored one does not count. But if another change causes a save, the equal value is sent too.
     */
    boolean hasChanges() {
        return state.hasNewKey() || toSave().anyMatch(this::needsSave);
    }

    private boolean needsSave(Attribute attribute) {
        // JSP tags remove their variables from all scopes, so removing what is absent must not cost a call.
        boolean setAgain = hasSaved && attribute.value != null && assigned.contains(attribute.name);
        return (setAgain || attribute.isUnsaved()) && !attribute.encoded.equals(dropped.get(attribute));
    }

    /** Returns the attributes that have changed, and those that the request has assigned, even with an equal value. */
    private Stream<Attribute> writes() {
        return toSave().filter(attribute -> attribute.isUnsaved() || assigned.contains(attribute.name));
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
        // A thief's request could change an object that the logout also uses, and then fail on purpose. That must not
        // make the logout fail, so the logout is saved without that object.
        if (logsOut()) {
            used.values().removeIf(this::isRejected);
        }
        List<Attribute> writes = writes().collect(Collectors.toList());
        writes.forEach(Attribute::beginSave);
        return writes;
    }

    /**
     * Reports whether the request's next save must be made to lose, because it includes changes that must not be
     * stored, and klatch cannot see that. There are two cases.
     *
     * <p>In the first, the request shares an object with another request that has failed while it held the lock or
     * changed the user. The object may still have the failed request's changes.
     *
     * <p>In the second, a background thread has changed one of this request's attributes, but may be working for an
     * outdated, {@linkplain Views#detach detached} request. The change may thus be computed from old values, while
     * klatch would validate it against this request's newer snapshot.
     */
    boolean mustLose() {
        if (logsOut()) {
            return false;
        }
        boolean hasDetachedWriter =
                !holdsLock() && state == session.views.state && otherWriters().anyMatch(session.views::isDetached);
        return hasDetachedWriter || writes().anyMatch(this::isRejected);
    }

    private boolean isRejected(Attribute attribute) {
        boolean removed = attribute.value == null && assigned.contains(attribute.name);
        return attribute.rejected && !removed;
    }

    /**
     * Notes that the request's save has lost a conflict. The request goes on seeing its own changes, but later requests
     * get the stored values.
     */
    void drop() {
        toSave().forEach(attribute -> dropped.put(attribute, attribute.encoded));
        toSave().forEach(this::revertAfterChangeOfId);
        session.views.detach(List.of(this));
    }

    /**
     * Undoes a change in place under the session's new ID too. Suppose that a page changes the cart object, a
     * concurrent login moves that same object to a new ID, and the page's save then loses or fails. The logged-in
     * session must not keep the page's change.
     */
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

    /**
     * Removes the requests that have ended from the {@link Attribute#writers} of the attributes that this request has
     * used. It skips an attribute with unsaved changes, and skips all if this request has failed. A request that shares
     * the object may yet save those changes, and must then report what their writers had read.
     */
    void leave(boolean failed) {
        for (Attribute attribute : used.values()) {
            if (!failed && !attribute.isUnsaved()) {
                attribute.writers.removeIf(writer -> !writer.isRunning());
            }
        }
    }

    /** Notes a successful save. It must be called before {@link State#saved}, which replaces the old stored values. */
    void saved(List<Attribute> sent) {
        sent.stream().filter(Attribute::sendsChange).forEach(this::publish);
        dropped.clear();
        assigned.clear();
        hasSaved = true;
    }

    /**
     * Makes a saved change visible to the other requests on this server. If the change is in this request's private
     * copy of the attribute, the copy replaces the shared attribute. If it was made under the lock, each request that
     * has read the old value gets a private copy with that value, so that its save cannot undo the change.
     */
    private void publish(Attribute attribute) {
        if (privateAttributes.remove(attribute.name, attribute)) {
            state.attributes.put(attribute.name, attribute);
        }
        if (holdsLock()) {
            session.views
                    .runningIn(state)
                    .filter(other -> other != this)
                    .forEach(other -> other.preparePrivateCopy(attribute));
        }
    }

    /**
     * Forgets the assignments that needed no save, because their values equaled the stored ones. It is called when the
     * request releases the lock. If the assignments stayed, a later save of this request would send them, and overwrite
     * what the lock's next holder has changed.
     */
    void forgetAssignments() {
        assigned.clear();
    }

    /**
     * Discards the unsaved changes of a request that has failed or lost its lock, so that later requests get the stored
     * values. Running requests that share this request's objects still have the changes, and normally save them. But if
     * the changes were made under the lock, or set the user, the saves of those requests {@linkplain #mustLose lose}.
     */
    void discard() {
        toSave().forEach(attribute -> {
            if (holdsLock() || setsUser(attribute)) {
                reject(attribute);
            }
            if (holdsLock() || !isUsedByHolder(attribute)) {
                state.revert(attribute);
            }
            revertAfterChangeOfId(attribute);
        });
        if (holdsLock()) {
            lockState = LockState.LOST;
        }
    }

    /**
     * Keeps other requests from saving an attribute's object. A request that has changed the session's ID has the same
     * object in a copy of the attribute, so that copy is marked too.
     */
    private void reject(Attribute attribute) {
        attribute.rejected = true;
        if (Values.isPlain(attribute.value)) {
            return;
        }
        session.views
                .others(this)
                .map(other -> other.used.get(attribute.name))
                .filter(copy -> copy != null && copy.value == attribute.value)
                .forEach(copy -> copy.rejected = true);
    }
}
