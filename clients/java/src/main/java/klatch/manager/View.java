package klatch.manager;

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
 * One request's use of a session: which attributes the request may have changed, and which of them it must save. A View
 * is guarded by {@link SharedSession#lock}, but {@link #encode} and {@link #possiblyUnchanged} are called without that
 * monitor.
 *
 * <p>Requests on one server share the attributes' Java objects, so nobody can tell which request has changed an object
 * in place. Each request therefore serializes all the objects that it has used. Request A may thus save a cart that
 * request B is halfway through changing, but B serializes and saves the finished cart afterwards.
 *
 * <p>Sharing must not undo a change made under the lock. A slow page reads the cart, a locked checkout on the same
 * server empties the cart, and the page then sets a repriced copy of the old cart. That assignment goes to a
 * <em>private</em> attribute, which other requests do not see. klatch validates the page's save against the old cart,
 * as if the page ran on another server.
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
        /** The application has the session. The request's last save is still to come, unless the request fails. */
        IN_USE,
        /**
         * Like IN_USE, but the application has called SessionLock.call, and the request is first saving its earlier
         * changes. The response's status is not known yet. The block itself runs in a new view.
         */
        ENTERING_BLOCK,
        /** The request's last save has begun. It does not save what a background thread changes from now on. */
        FINISHING,
        /**
         * The request no longer uses this view. {@link Attribute#writers} may still list the view: if another request
         * saves this request's changes to a shared object, that save must report what this request had read.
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
     * In all states but NONE, the request has a lock's token, and sends it with each save. If klatch grants the lock to
     * one request while another on this server is still in HELD, that other request moves to LOST. The state is not
     * reset when the request or the session ends.
     */
    enum LockState {
        /** The request does not have the lock. */
        NONE,
        /**
         * The request has the lock, but its snapshot may be from before the lock. A request on a lock path or in a
         * locked block moves on to HELD once its snapshot is up to date. Any other request has taken the lock only to
         * wait for its turn to save. Such a request stays in TAKEN, and klatch treats its save as an unlocked one.
         */
        TAKEN,
        /**
         * The request runs under the lock. Other requests that have read the same objects leave those objects out of
         * their saves.
         */
        HELD,
        /**
         * The request ran under the lock, and then failed, held the lock too long, or lost the lock to another request.
         * Its unsaved changes have been discarded. Any later save of this request still sends the lock's token, so that
         * klatch refuses the save if the lock is gone.
         */
        LOST
    }

    /** The request, or null if the manager itself is reading or saving the session, as before an eviction. */
    final Exchange exchange;
    /**
     * The session's attributes as this request sees them. Normally that is the shared {@link Views#state}. The request
     * has a separate State if another request has changed the session's ID, or if a conflict has forced this request to
     * go on with its old values; see {@link Views#detach}.
     */
    volatile State state;

    final History history = new History();

    /** Whether the session had no user when this request loaded or last saved it. */
    private boolean sawGuest;

    private final SharedSession session;
    private final SharedManager manager;
    /**
     * The attributes that the request may have changed: those that it has assigned, and those whose objects
     * getAttribute has returned to it, since it can change an object in place.
     */
    private final Map<String, Attribute> used = new HashMap<>();
    /** The names that the request has set or removed since its last save. */
    private final Set<String> assigned = new HashSet<>();
    /**
     * The serialized values that this request has sent in a save that lost a conflict. An attribute that still has such
     * a value does not count as a reason to save again.
     */
    private final Map<Attribute, Object> dropped = new HashMap<>();

    /**
     * Copies of attributes, by name, that only this request sees. Its setAttribute changes the copy instead of the
     * attribute that all requests share, and so cannot undo a change that another request has made under the lock. A
     * copy is added when a request that holds the lock changes or uses an attribute that this request has read.
     */
    private final Map<String, Attribute> privateAttributes = new HashMap<>();

    private volatile Stage stage = Stage.LOADING;
    private volatile LockState lockState = LockState.NONE;

    /** Whether a save of this request has succeeded. */
    private boolean hasSaved;
    /** The {@linkplain Views#nextEncoding sequence number} of the request's latest serialization. */
    private long lastEncoding;

    View(SharedSession session, State state, Exchange exchange) {
        this.session = session;
        this.manager = session.klatch;
        this.state = state;
        this.exchange = exchange;
    }

    Stage stage() {
        return stage;
    }

    /** Moves the view to a later stage. If the view is already at that stage or beyond, nothing happens. */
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

    /**
     * Lets the request run under the lock that it has taken. The caller must have made sure that the request's snapshot
     * equals the stored session.
     */
    void holdLock() {
        privateAttributes.clear();
        lockState = LockState.HELD;
    }

    void lockReleased() {
        lockState = LockState.NONE;
    }

    /**
     * Returns the attribute that this request sees, or null. Once the request has assigned a value or read a mutable
     * object, it goes on seeing that value. That holds even if a concurrent request fails, which resets the shared
     * attribute to the stored value.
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
     * Records that the application has read an attribute, so that klatch can validate the request's save against that
     * read. The parameter {@code attribute} is null if the session has no attribute of that name.
     */
    void read(String name, Attribute attribute) {
        if (Names.isBookkeeping(name)) {
            return;
        }
        if (!assigned.contains(name)) {
            history.reads.add(name);
        }
        if (attribute != null && !attribute.writers.isEmpty() && attribute.isModified()) {
            // Suppose that another request has computed the attribute total from the attribute cart, and has not saved
            // yet. If this request reads that total, its result depends on cart too. So the other request's reads count
            // as this request's.
            attribute.writers.forEach(writer -> history.reads.addAll(writer.history.reads));
        }
    }

    /**
     * Returns the attribute reads that this request's next save reports to klatch for validation. If the save includes
     * changes that other requests have made to shared objects, the result includes those requests' reads too.
     */
    Reads readsToValidate() {
        var reads = new Reads();
        reads.addAll(history.reads);
        otherWriters().forEach(writer -> reads.addAll(writer.history.reads));
        // Attributes that refer to each other are stored as one value, a Group. Saving one of them also writes back the
        // old values of the others, so the whole group counts as read.
        toSave().filter(attribute -> attribute.stored instanceof Group).forEach(attribute -> reads.add(attribute.name));
        return reads;
    }

    /**
     * Returns the other requests that may have changed a shared object that this request is about to save. The result
     * can include requests that have failed since.
     */
    Stream<View> otherWriters() {
        return toSave().filter(Attribute::isUnsaved)
                .flatMap(attribute -> attribute.writers.stream())
                .filter(writer -> writer != this);
    }

    /**
     * Reports whether this request's work may be based on the old value of an attribute that another server has
     * changed. If so, the request must keep its old snapshot, so that klatch sees the conflict. There are two cases:
     *
     * <ul>
     *   <li>This request has read or assigned the attribute.
     *   <li>Another request has read the attribute, and may have changed an object that this request also uses.
     * </ul>
     *
     * @param addedOrRemoved whether the change has added or removed the attribute. If so, listing the attributes' names
     *     counts as reading this one.
     */
    boolean dependsOn(String name, boolean addedOrRemoved) {
        return used.containsKey(name)
                || history.hasRead(name, addedOrRemoved)
                || used.values().stream()
                        .flatMap(attribute -> attribute.writers.stream())
                        .anyMatch(writer -> writer.history.hasRead(name, addedOrRemoved));
    }

    /**
     * Reports whether the request's snapshot and user still equal those in the stored session, so that the request can
     * enter a locked block without a reload.
     *
     * @param latest the stored session, from klatch's reply to the lock request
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

    /**
     * Notes that the request may change an attribute, so that its next save serializes the value. The same then applies
     * to the attributes that are {@linkplain Group linked} with this one, because they share objects.
     */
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
     * Gives this request a private copy of an attribute that it has read, because another request holds the lock, and
     * has changed the attribute or may do so. The copy has the stored value from before that change. If this request
     * assigns the attribute later, its snapshot has that old value. klatch then sees a conflict, and does not let the
     * save undo the locked change.
     */
    void preparePrivateCopy(Attribute shared) {
        // Two kinds of assignment are allowed to replace a change made under the lock, and so need no copy:
        // - The request assigns the attribute without having read it.
        // - The attribute says who the user is, so the assignment is a login or logout.
        if (history.hasRead(shared.name, false) && !manager.users.isIdentifiedBy(shared.name)) {
            privateAttributes.putIfAbsent(shared.name, shared.reverted());
        }
    }

    boolean isPrivate(Attribute attribute) {
        return privateAttributes.get(attribute.name) == attribute;
    }

    /**
     * Returns the Attribute object that this request's setAttribute must change. Normally that is the given one, which
     * all requests share. If the assignment could undo another request's change under the lock, the result is a copy
     * that only this request sees.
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
     * Reports whether the request may be an event stream or a download, whose next save could be hours away. A
     * background thread's changes must not be left waiting for such a request.
     *
     * <p>A running request counts as streaming once its response's headers are sent. There are two exceptions, in which
     * the request must do the saving itself: it holds the lock, or the session has a new ID that klatch does not know
     * yet.
     */
    boolean isStreaming() {
        return isRunning() && !holdsLock() && !state.hasNewKey() && exchange.isCommitted();
    }

    /**
     * Reports whether the manager's periodic task may save an attribute that a background thread has set during this
     * request. That is allowed if the request is a stream or download, whose own next save may be hours away.
     *
     * <p>A login is the exception, and waits for the request's own save. If the user has logged out since the request
     * began, klatch must refuse the login. klatch detects that from the request's Klatch-Proof header, which the
     * manager's save would lack.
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
     * Marks the objects that the request read before a locked block as read and used in the block too. The application
     * may still have such an object in a variable, and change it in the block. An object is skipped if the block's
     * reload of the session has replaced it.
     *
     * @param previous the view that the request had before the block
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
     * Is called if the manager has failed to save the changes of background threads. It flags those changes again, so
     * that the session's next request or the manager's next attempt saves them.
     */
    void postpone() {
        used.values().forEach(attribute -> attribute.changedInBackground |= attribute.isUnsaved());
    }

    /**
     * Keeps the manager from saving a background thread's change to an attribute that has been replaced since. That
     * happens if another server has changed the attribute, or if {@link Views#detach} has moved it to a running
     * request's own copy of the session.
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
     * Returns the names of the attributes that look changed, although the request may only have read them. A GET or
     * HEAD must not overwrite another server's change with such a value. The serialized form can differ without a real
     * change in two cases:
     *
     * <ul>
     *   <li>The attribute is now serialized together with a different set of {@linkplain Group linked} attributes.
     *   <li>Each serialization gives different bytes of the same length, as when writeObject adds the current time.
     * </ul>
     *
     * <p>This method may serialize the objects again, so the caller must not hold {@link SharedSession#lock}.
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
     * Serializes the values that the request may have changed, into each one's {@link Attribute#encoded}. Serialization
     * runs application code, so the caller must not hold {@link SharedSession#lock}.
     *
     * @param last whether this call begins the request's last save
     */
    void encode(boolean last) {
        try (var locks = new VaadinLocks(manager)) {
            vaadinSessions().forEach(locks::acquire);
            if (locks.holdsAny()) {
                // The VaadinSession that is about to be saved may record another tab's click as processed. So also save
                // the other attributes that the click's request has used. If this server crashed with only the
                // VaadinSession saved, the next server would ignore the browser's repeat of the click, and the click's
                // changes would be lost.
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
     * Makes this request also save the attributes that the given requests have used, except those that they
     * {@linkplain #letsOthersSave must save themselves}. Returns true if that adds at least one attribute.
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
     * Reports whether another request may save an attribute that this request has used. The result is false in three
     * cases, in which klatch can validate the change only as part of this request's own save:
     *
     * <ul>
     *   <li>This request holds the lock.
     *   <li>This request has logged a user in or out by assigning the attribute.
     *   <li>This request has assigned a {@linkplain #privateAttributes private copy} of any attribute, so its changes
     *       may be based on a value from before another request's locked change.
     * </ul>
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
            // Since this request read its objects, another request may have made one of them refer to a further
            // attribute's object. Such linked attributes must be serialized together, so add them to this save.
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
                    warnings.add(handleFailure(failure, attribute));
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
            // them, another may still name a user. Change.userAfter checks that, but can look only into deserialized
            // attributes. So deserialize them all now.
            manager.users.names().forEach(name -> session.peek(state, name));
        }
    }

    /**
     * Throws the failure to serialize an object, unless a later save can make up for it. In that case, the returned
     * Runnable logs a warning.
     */
    private Runnable handleFailure(KlatchException failure, Attribute attribute) {
        if (manager.users.isIdentifiedBy(attribute.name)) {
            throw failure;
        }
        boolean busy = failure.getCause() instanceof ConcurrentModificationException;
        // Another thread has changed the object during its serialization. For example, a page polls a job object that a
        // background thread keeps updating. Failing the page would reset the job to its stored value, and the thread's
        // work would be lost. So leave the job for a later save.
        if (busy && !holdsLock() && isUnassignedObject(attribute)) {
            attribute.changedInBackground = true;
            return () -> manager.warnings.busy(attribute.name);
        }
        throw failure;
    }

    /**
     * Reports whether a failure to serialize an object can be ignored. Another request may have caused the failure by
     * changing the object during the serialization, as by adding to a list. Nothing is lost if a later serialization of
     * the object has succeeded, or if another request is still going to serialize the object.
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
     * Returns the attributes that this request is responsible for saving: all that it has used, with one exception. An
     * object that this request has only read is left out if another request {@linkplain #mustSaveItself must save it},
     * as when that request holds the lock.
     */
    private Stream<Attribute> toSave() {
        return used.values().stream()
                .filter(attribute -> assigned.contains(attribute.name)
                        || session.views.others(this).noneMatch(other -> other.mustSaveItself(attribute)));
    }

    /**
     * Reports whether other requests must leave an attribute for this request to save. There are two cases:
     *
     * <ul>
     *   <li>This request holds the lock. Only its own save has the lock's token, with which klatch checks that the lock
     *       is still held.
     *   <li>This request has logged a user in or out by assigning the attribute. klatch must refuse a login if the user
     *       has logged out since the request began. For that, it needs this request's Klatch-Proof header.
     * </ul>
     */
    private boolean mustSaveItself(Attribute attribute) {
        return uses(attribute) && ((holdsLock() && stage != Stage.FINISHING) || setsUser(attribute));
    }

    void noteUser() {
        sawGuest = state.user.isEmpty();
    }

    /** Reports whether the request has assigned the user to what it knows as a guest's session. */
    boolean logsInGuest() {
        return sawGuest && assigned.stream().anyMatch(manager.users::isIdentifiedBy);
    }

    private boolean setsUser(Attribute attribute) {
        return assigned.contains(attribute.name) && manager.users.isIdentifiedBy(attribute.name);
    }

    /** Reports whether a save is needed, because the session has a new ID or an attribute needs saving. */
    boolean hasChanges() {
        return state.hasNewKey() || toSave().anyMatch(this::needsSave);
    }

    private boolean needsSave(Attribute attribute) {
        // Assigning a value that equals the stored one normally needs no save: a request that changes nothing cannot
        // conflict. But once the request has saved, it can conflict, so klatch must see its later assignments too.
        // Removing an absent attribute never needs a save, because JSP tags routinely do that to their variables.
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
        // A rejected object may have the changes of a failed request, so a save that includes one normally fails. A
        // logout must not fail, so leave such objects out of its save. Otherwise a thief with a copy of the cookie
        // could block the victim's logout, by making his own requests fail.
        if (logsOut()) {
            used.values().removeIf(this::isRejected);
        }
        List<Attribute> writes = writes().collect(Collectors.toList());
        writes.forEach(Attribute::beginSave);
        return writes;
    }

    /**
     * Reports whether the request's next save must be made to lose a conflict on purpose. That is needed if the save
     * includes changes that must not be stored, but that klatch would accept. There are two cases:
     *
     * <ul>
     *   <li>This request shares an object with another request, and the other request has failed while holding the lock
     *       or changing the user. The object may still have the failed request's changes.
     *   <li>A background thread has changed one of this request's attributes, and may have done so for another request
     *       that {@linkplain Views#detach still sees outdated values}. If the change is based on those values, it is a
     *       conflict. klatch would miss that conflict, because this request's snapshot is up to date.
     * </ul>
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
     * Undoes this request's change to an object that a concurrent request has carried over to a new session ID. Suppose
     * that a page changes the cart object in place, a login moves that same object to a new ID, and the page's save
     * then loses or fails. The logged-in session must not keep the page's change.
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
     * Is called when this request ends. In each attribute that it has used, the method removes the ended requests from
     * {@link Attribute#writers}, the list of requests that may have changed the value.
     *
     * <p>The list is kept if the attribute has unsaved changes, or if this request has failed. Another request that
     * shares the object may yet save those changes, and must then tell klatch what the listed requests had read.
     */
    void leave(boolean failed) {
        for (Attribute attribute : used.values()) {
            if (!failed && !attribute.isUnsaved()) {
                attribute.writers.removeIf(writer -> !writer.isRunning());
            }
        }
    }

    /**
     * Notes a successful save. Call this method before {@link State#saved}, because it needs the attributes' stored
     * values from before the save.
     */
    void saved(List<Attribute> sent) {
        sent.stream().filter(Attribute::sendsChange).forEach(this::publish);
        dropped.clear();
        assigned.clear();
        hasSaved = true;
    }

    /**
     * Makes a saved change visible to the other requests on this server.
     *
     * <ul>
     *   <li>If the change is in this request's private copy of the attribute, the copy replaces the shared attribute.
     *   <li>If the change was made under the lock, each other request that has read the old value gets a private copy
     *       with the old value. klatch then sees a conflict if such a request tries to overwrite the change.
     * </ul>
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
     * Forgets the request's unsaved assignments when it releases the lock. These have only assigned values equal to the
     * stored ones, and so have caused no save. A later save of this request would still send them, and could overwrite
     * what the lock's next holder has changed.
     */
    void forgetAssignments() {
        assigned.clear();
    }

    /**
     * Discards the unsaved changes of this request, which has failed or lost its lock. Later requests get the stored
     * values.
     *
     * <p>A change to a Java object cannot be undone for the running requests that share the object, so they may still
     * save it. That is accepted, unless the change was made under the lock or has set the user. In those cases, their
     * save {@linkplain #mustLose is made to lose}.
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
     * Marks an attribute as {@link Attribute#rejected}, so that no other request saves this request's changes to its
     * value. If another request has changed the session's ID, it has its own Attribute with the same Java object as the
     * value. That Attribute is marked too.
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
