package klatch.session;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import klatch.client.Call;
import klatch.client.Snapshot;
import klatch.common.Key;

/** One call that creates, saves or rotates a session. An adapter fills it in, and {@link RemoteSession} sends it. */
public class Write {
    /** The key under which the session is stored, or null for a new session. */
    public final Key storedKey;
    /** The session's key after the call. */
    public final Key key;

    public final String previousUser;
    /** The session's user after the call, or "" for a guest. */
    public final String user;
    /** The body's JSON fields, such as "idle". Those for the key and the user need not be set. */
    public final Map<String, Object> fields = new HashMap<>();
    /** The attributes to write, in the form of {@link klatch.common.Revision#toWire}. */
    public Map<String, Object> written = Map.of();
    /** What the request has seen, or null. For a new session, that is {@link Snapshot#empty}. */
    public Snapshot snapshot;
    /** Whether no stored version equals the snapshot, so that a call that only names a version is pointless. */
    public boolean needsContent;
    /** The oldest version of the session to which the node may apply the call, or 0. */
    public long after;
    /** Whether the call also releases the request's lock, if it has one. */
    public boolean releases;
    /** Whether the node waits if another request has the lock. */
    public boolean waits = true;
    /** Whether the idle timeout goes on running. */
    public boolean passive;
    /**
     * Whether the node replies only when no node can serve the older state. If a job changes Ann's session, her browser
     * gets no version cookie for that write, so her next request could otherwise read the older state on another node.
     */
    public boolean confirms;

    /**
     * The other requests whose changes the write may include. On Tomcat, a page can save the cart to which a running
     * action has just added. The action then has nothing left to save, so the page's save must name the action.
     */
    public List<WebRequest> carried = List.of();

    /**
     * Whether the write is a login even if {@link #previousUser} is the same user. On Tomcat, the first request of a
     * double click may have logged the shared session in. The node would refuse an ordinary save of the second.
     */
    public boolean logsInGuest;

    RemoteSession.Outcome outcome;
    /** Whether the stored session has a listener after the call. */
    boolean hasListener;

    public Write(Key storedKey, Key key, String previousUser, String user) {
        this.storedKey = storedKey;
        this.key = key;
        this.previousUser = previousUser;
        this.user = user;
    }

    /** Returns a write to a session that is known by its hashed ID. It is no activity of the session's visitor. */
    public static Write note(String id, String name, String value) {
        var write = new Write(Key.ofHash(id), Key.ofHash(id), "", "");
        write.written = Map.of(name, value);
        write.passive = true;
        return write;
    }

    public final boolean hasNewKey() {
        return !key.equals(storedKey);
    }

    /** Reports whether the previous user is logged out, or replaced by another. */
    public final boolean endsLogin() {
        return !previousUser.isEmpty() && !previousUser.equals(user);
    }

    /** Reports whether a user logs in without a change of the session's ID. */
    final boolean keepsSecret() {
        return !hasNewKey() && (logsInGuest || !user.equals(previousUser)) && !user.isEmpty();
    }

    /** Returns the call. The lock's token is null if the request has no lock. */
    final Call toCall(WebRequest request, String lockToken) {
        addIdentity(request.credentials);
        Call call = storedKey == null ? request.credentials.creation(key, user, request.isRequest()) : save(lockToken);
        boolean hasSnapshot = snapshot != null && (storedKey != null || request.credentials.replacesDeadCookie(user));
        return call.change(fields, written, hasSnapshot ? request.describe(snapshot) : null);
    }

    private Call save(String lockToken) {
        var query = new StringJoiner("&", "?", "").setEmptyValue("");
        if (confirms) {
            query.add("confirm");
        }
        if (passive) {
            query.add("passive");
        }
        if (releases && lockToken != null) {
            query.add("release");
        }
        Call call = RemoteSession.callTo(storedKey, "POST", (hasNewKey() ? "/rotate" : "/save") + query);
        if (endsLogin()) {
            call.logout();
        }
        if (!waits) {
            call.withoutWaiting();
        }
        return call.header("Klatch-Lock", lockToken).after(after);
    }

    /** Sets the fields that docs/contributing/clients.md has under "Following a framework's rules". */
    private void addIdentity(Credentials credentials) {
        if (hasNewKey()) {
            fields.put("secret", key.secret());
            fields.put("clear", storedKey == null);
        }
        if (logsInGuest || !user.equals(previousUser) || (hasNewKey() && !user.isEmpty())) {
            fields.put("user", user);
        } else if (hasNewKey() && (storedKey != null || credentials.rotatesGuest())) {
            // The application has changed the session ID of what looks like a guest. That may be a login whose user
            // klatch cannot see, so tell the node to treat it as one. Otherwise a login form that is submitted twice
            // would get 409, and a slow login could undo a concurrent logout.
            fields.put("login", true);
        }
        if (keepsSecret()) {
            fields.put("keepSecret", true);
        }
    }
}
