package klatch.manager;

import jakarta.servlet.http.HttpSessionBindingListener;
import java.nio.ByteBuffer;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.common.Group;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.UserAttributes;
import klatch.session.Write;

/** The body of one call that creates, saves or rotates a session. It is built under {@link SharedSession#lock}. */
final class Change extends Write {
    /**
     * What the call writes, by attribute name. Each entry is a value in its stored form, the serialized bytes of a
     * {@link Group} of linked attributes, or {@link Attribute#REMOVED} for a deletion.
     */
    final Map<String, Object> values = new HashMap<>();

    /**
     * The values that this save's snapshot must show in place of the current ones, by attribute name. It has an entry
     * if this request writes an attribute that another request on this server has saved meanwhile.
     *
     * <p>For example, a page reads the cart, a locked checkout empties it, and the page then assigns it. Requests on
     * one server share their snapshot, which by now has the empty cart, so klatch would see no conflict. This map keeps
     * the cart that the page has read, so that klatch does see the conflict.
     */
    final Map<String, Object> outdated = new HashMap<>();

    Change(SharedManager manager, View view, Collection<Attribute> changed) {
        super(view.state.storedKey, view.state.key, view.state.user, userAfter(manager.users, view.state, changed));
        State state = view.state;
        after = state.newest();
        waits = false; // see StoredSession.saveAfterWaiting
        passive = view.exchange == null;
        logsInGuest = view.logsInGuest() && !user.isEmpty();
        if (state.hasNewKey()) {
            put(Names.TIMEOUT, state.attribute(Names.TIMEOUT).encoded);
        }
        if (state.hasNewKey() && endsLogin()) {
            // The call changes the session's ID, and also logs the user out or replaces the user. klatch then carries
            // no attributes over to the new ID. But changeSessionId must keep them, so send them all again.
            state.attributes.forEach((name, attribute) -> put(name, attribute.stored));
        }
        deleteReplacedStreams(state, changed);
        changed.forEach(attribute -> add(view, attribute));

        boolean binds = changed.stream().anyMatch(attribute -> attribute.value instanceof HttpSessionBindingListener);
        if (state.hasListener ? state.hasNewKey() : binds || manager.listeners.areDeclared()) {
            fields.put("listener", manager.listeners.subscribe());
        }
    }

    /**
     * Names the three largest values, for the error about an oversized session. The node cannot name them: it does not
     * read a body that is too large. Also, attributes that are serialized together in a {@link Group} are stored under
     * a hash of their names.
     */
    String describeLargest() {
        var sizes = new HashMap<String, Integer>();
        values.forEach((name, value) -> {
            Object encoded = Revision.resolveGroup(value, values);
            if (encoded instanceof Group group) {
                sizes.put(String.join("\" with \"", group.names), group.bytes.remaining());
            } else if (encoded instanceof ByteBuffer bytes && !name.startsWith(Names.GROUP)) {
                sizes.put(name, bytes.remaining());
            } else if (encoded instanceof String text) {
                sizes.put(name, text.length());
            }
        });
        return sizes.keySet().stream()
                .sorted(Comparator.comparing(sizes::get).reversed())
                .limit(3)
                .map(name -> "\"" + name + "\" (" + sizes.get(name) / 1024 + " KiB)")
                .collect(Collectors.joining(", ", "[", "]"));
    }

    private void deleteReplacedStreams(State state, Collection<Attribute> changed) {
        Set<String> names = changed.stream().map(attribute -> attribute.name).collect(Collectors.toSet());
        for (Attribute attribute : changed) {
            List<String> members = Group.membersOf(attribute.stored);
            boolean needed = members.stream()
                    .filter(member -> !names.contains(member))
                    .anyMatch(member ->
                            Group.membersOf(state.attribute(member).stored).equals(members));
            if (!members.isEmpty() && !needed) {
                values.put(Group.streamName(members), Attribute.REMOVED);
            }
        }
    }

    private void add(View view, Attribute attribute) {
        if (view.state.hasReplaced(attribute) && !Names.isBookkeeping(attribute.name)) {
            putEncoded(outdated, attribute.name, attribute.stored);
            if (view.isPrivate(attribute) && !attribute.sendsChange()) {
                // This request has read the attribute, and has set it to the same value again. In between, another
                // request has changed it under the lock. Do not save this request's value, which would undo that
                // change.
                return;
            }
        }
        put(attribute.name, attribute.sending);
    }

    private void put(String name, Object encoded) {
        if (name.equals(Names.TIMEOUT) && encoded instanceof Number) {
            int seconds = ((Number) encoded).intValue();
            fields.put("idle", seconds > 0 ? seconds + "s" : "never");
            values.put(name, seconds < 0 ? encoded : Attribute.REMOVED);
        } else {
            putEncoded(values, name, encoded);
        }
    }

    private static void putEncoded(Map<String, Object> target, String name, Object encoded) {
        if (encoded instanceof Group) {
            var group = (Group) encoded;
            target.put(name, Map.of(Group.TAG, group.names));
            target.put(Group.streamName(group.names), group.bytes);
        } else {
            target.put(name, encoded);
        }
    }

    /**
     * Returns the session's user after the given attributes are saved, or "" for a guest. The attributes that can name
     * the user must have been decoded.
     */
    static String userAfter(UserAttributes users, State state, Collection<Attribute> changed) {
        if (changed.stream().noneMatch(attribute -> users.isIdentifiedBy(attribute.name))) {
            return state.user;
        }
        var attributes = new HashMap<>(state.attributes);
        changed.forEach(attribute -> attributes.put(attribute.name, attribute));
        return users.names().stream()
                .filter(attributes::containsKey)
                .map(name -> attributes.get(name).user)
                .filter(user -> !user.isEmpty())
                .findFirst()
                .orElse("");
    }
}
