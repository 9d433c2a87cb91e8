package klatch.tomcat;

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
import klatch.common.Identity;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.UserAttributes;

/** The body of one call that creates, saves or rotates a session. It is built under {@link KlatchSession#lock}. */
final class Change {
    final Map<String, Object> fields = new HashMap<>();
    /**
     * What the call writes, by attribute name. Each entry is a value in its stored form, the serialized bytes of a
     * {@link Group} of linked attributes, or {@link Attribute#REMOVED} for a deletion.
     */
    final Map<String, Object> values = new HashMap<>();

    /**
     * The old stored values, by name, of the attributes that this request writes, and that another request on this
     * server has saved meanwhile. Suppose that a page reads the cart, a locked checkout empties the cart, and the page
     * then assigns the cart. The snapshot that the two requests share already has the empty cart, so klatch would see
     * no conflict. The page's save therefore puts the old cart from this map in its snapshot.
     */
    final Map<String, Object> outdated = new HashMap<>();

    final String previousUser;
    /** The user after the change, or "". */
    final String user;

    Change(KlatchManager manager, View view, Collection<Attribute> changed) {
        State state = view.state;
        previousUser = state.user;
        user = userAfter(manager.users, state, changed);

        fields.putAll(Identity.fields(state.storedKey, state.key, previousUser, user));
        if (state.hasNewKey()) {
            put(Names.TIMEOUT, state.attribute(Names.TIMEOUT).encoded);
        }
        if (state.hasNewKey() && endsLogin()) {
            // When a change of ID also ends the user's login, klatch starts an empty session. But the Servlet API keeps
            // the attributes, so send them all again.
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
     * read a body that is too large, and it knows a {@link Group} of linked attributes only by a hash.
     */
    String describeLargest() {
        var sizes = new HashMap<String, Integer>();
        values.forEach((name, value) -> {
            Object encoded = Revision.resolveGroup(value, values);
            if (encoded instanceof Group) {
                sizes.put(String.join("\" with \"", ((Group) encoded).names), ((Group) encoded).bytes.remaining());
            } else if (encoded instanceof ByteBuffer && !name.startsWith(Names.GROUP)) {
                sizes.put(name, ((ByteBuffer) encoded).remaining());
            } else if (encoded instanceof String) {
                sizes.put(name, ((String) encoded).length());
            }
        });
        return sizes.keySet().stream()
                .sorted(Comparator.comparing(sizes::get).reversed())
                .limit(3)
                .map(name -> "\"" + name + "\" (" + sizes.get(name) / 1024 + " KiB)")
                .collect(Collectors.joining(", ", "[", "]"));
    }

    /** Reports whether the previous user is logged out, or replaced by another. */
    boolean endsLogin() {
        return Identity.endsLogin(previousUser, user);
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
                // This request read the attribute, another request then changed it under the lock, and this request has
                // assigned the old value again. Leave the old value out of the save, or it would undo the locked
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
