package klatch.tomcat;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;

/** A session's content under one key, as far as this server knows it. It is guarded by the session's lock. */
final class State {
    final Key key;
    final Map<String, Attribute> attributes = new HashMap<>();
    /** Held during a save, so that an older value cannot overtake a newer one. */
    final Lock saving = new ReentrantLock();

    /** The version that all stored values are from, or 0 if they must be read again. */
    long version;
    /** The version of the latest full read. */
    long lastRead;
    /** The version of the latest save. */
    long lastSaved;

    int idleSeconds;
    String user = "";
    boolean hasListener;
    /** Lets klatch detect conflicts, if session.conflict is strict. */
    String seen;

    State(Key key) {
        this.key = key;
    }

    /** Returns a state with the same stored values, which shares no objects with this one. */
    State fork(Key newKey) {
        var fork = new State(newKey);
        attributes.forEach((name, attribute) -> fork.attributes.put(name, new Attribute(name, attribute.stored)));
        fork.idleSeconds = idleSeconds;
        fork.user = user;
        fork.hasListener = hasListener;
        return fork;
    }

    long newest() {
        return Math.max(lastRead, lastSaved);
    }

    /** Applies a read that began when the given version was the newest. Unchanged attributes keep their objects. */
    void refresh(Snapshot snapshot, long newestBefore) {
        long read = snapshot.number("version");
        if (read < newestBefore) { // the store was rolled back
            attributes.clear();
            lastSaved = 0;
        } else if (read < lastRead) {
            return;
        }
        Map<String, Object> values = snapshot.attributes();
        attributes.values().removeIf(known -> {
            Object stored = values.get(known.name);
            return !known.isUnsaved() && known.savedIn <= read && (stored == null || !stored.equals(known.stored));
        });
        values.forEach((name, stored) -> attributes.putIfAbsent(name, new Attribute(name, stored)));
        version = read;
        lastRead = read;
        seen = snapshot.text("seen");
        readMetadata(snapshot);
    }

    /** Applies a save. Unless it is certain that nothing else has changed, the next request reads everything. */
    void saved(Snapshot result, Map<Attribute, Object> sent) {
        lastSaved = result.number("version");
        boolean complete = version != 0 && version == result.number("previous") && seen == null;
        for (var change : sent.entrySet()) {
            Attribute attribute = change.getKey();
            attribute.saved(change.getValue(), lastSaved);
            complete &= attributes.get(attribute.name) == attribute && attribute.exists();
        }
        version = complete ? lastSaved : 0;
        readMetadata(result);
    }

    /** Hides an attribute's unsaved changes from later requests. */
    void revert(Attribute attribute) {
        attributes.replace(attribute.name, attribute, new Attribute(attribute.name, attribute.stored));
        version = 0;
    }

    private void readMetadata(Snapshot snapshot) {
        if (snapshot.number("version") == newest()) {
            idleSeconds = (int) Math.min(snapshot.number("idleSeconds"), Integer.MAX_VALUE);
            user = snapshot.text("user");
            hasListener = snapshot.text("listener") != null;
        }
    }
}
