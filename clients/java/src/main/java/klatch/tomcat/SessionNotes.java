package klatch.tomcat;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import klatch.common.Key;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.UserAliases;
import klatch.manager.Exchange;
import klatch.manager.SharedManager;
import klatch.manager.SharedSession;
import klatch.servlet.RememberCookies;
import klatch.servlet.RememberedDevice;
import klatch.session.Write;
import org.apache.catalina.Session;

/**
 * Reads and writes notes: strings that are stored with a session, but are not among its attributes. Each application
 * sees only its own notes. The IDs that the methods take are the hashes that {@link UserSession#getId} returns, not the
 * cookies' values. This class serves {@code klatch.spring}, and is no stable API.
 */
public final class SessionNotes {
    /** A note that is set with Tomcat's Session.setNote is saved in klatch if its name has this prefix. */
    static final String PREFIX = Names.NOTE_PREFIX;

    private final SharedManager manager;

    /** Uses the given manager's sessions. */
    public SessionNotes(KlatchManager manager) {
        this.manager = manager.shared;
    }

    /**
     * Returns the cluster's index from aliases to users. An alias is another name for a user. For example, an OpenID
     * Connect logout token names the user by the identity provider's ID for her, not by her name in klatch.
     */
    public UserAliases aliases() {
        return new UserAliases(() -> manager.client);
    }

    /** Returns the session of the calling thread's request, or null. */
    public Session current() {
        SharedSession session = Exchange.currentSession();
        return session == null ? null : (Session) session.container;
    }

    /** Returns the session with the given {@linkplain #idOf hashed ID} if this server has it in memory, or null. */
    public Session cached(String id) {
        List<SharedSession> found =
                manager.cache.select(session -> session.key().id().equals(id));
        return found.isEmpty() ? null : (Session) found.get(0).container;
    }

    /**
     * Returns a session's hashed ID. The argument may be the value of the session's cookie, or already the hashed ID.
     * For any other string, the result is null.
     */
    public String idOf(String cookieOrId) {
        if (Key.isHash(cookieOrId)) {
            return cookieOrId;
        }
        Key key = manager.keyOf(cookieOrId);
        return key == null ? null : key.id();
    }

    /**
     * Returns the ID under which to list another session than the calling request's own, given its hash. That is the
     * hash itself, except for {@link klatch.common.KnownIds} outside a request.
     */
    public String listedId(String hash) {
        return Exchange.current() == null ? manager.knownIds.idOrHash(hash) : hash;
    }

    /** Ends the remember-me cookie of the session with the given {@linkplain #idOf hashed ID}, if it has one. */
    public void forgetDevice(String id) {
        var note = (String) attributesOf(id).get(Names.INTERNAL + RememberedDevice.NOTE);
        Exchange caller = Exchange.current();
        RememberCookies.revokeNoted(manager.client, note, caller == null ? null : caller.device);
    }

    /** Returns the user under whom klatch lists the session, or "". */
    public String userOf(Session session) {
        return ((KlatchSession) session).shared().getUser();
    }

    /** Reports whether klatch lists the session under another user than the given one. */
    public boolean hasOtherUser(Session session, String user) {
        String listed = userOf(session);
        return !listed.isEmpty() && !listed.equals(Names.ofUser(user));
    }

    /** Returns a note, or null, without a call to klatch. */
    public String get(Session session, String name) {
        return (String) session.getNote(qualify(name));
    }

    /**
     * Sets a note in the session of the current HTTP request, without a call to klatch. The note reaches klatch later,
     * when that request saves the session's attributes.
     */
    public void set(Session session, String name, String value) {
        session.setNote(qualify(name), value);
    }

    /**
     * Reads the notes of the session with the given {@linkplain #idOf hashed ID} from klatch, without resetting the
     * session's idle timeout. The result is empty if the session has ended.
     */
    public Map<String, String> load(String id) {
        String prefix = Names.INTERNAL + qualify("");
        var notes = new HashMap<String, String>();
        attributesOf(id).forEach((name, value) -> {
            if (name.startsWith(prefix)) {
                notes.put(name.substring(prefix.length()), String.valueOf(value));
            }
        });
        return notes;
    }

    private Map<String, Object> attributesOf(String id) {
        Revision latest = manager.engine.outsideRequest().inspect(Key.ofHash(id));
        return latest == null ? Map.of() : latest.wire();
    }

    /**
     * Saves a note in the session with the given {@linkplain #idOf hashed ID}, and waits until all nodes have the note.
     * If the session has ended, nothing is saved.
     */
    public void store(String id, String name, String value) {
        Write note = Write.note(id, Names.INTERNAL + qualify(name), value);
        note.confirms = true;
        manager.engine.outsideRequest().store(note);
    }

    private String qualify(String name) {
        return PREFIX + "note" + manager.secretSuffix + "." + name;
    }
}
