package klatch.tomcat;

import jakarta.servlet.http.HttpSession;
import jakarta.servlet.http.HttpSessionActivationListener;
import jakarta.servlet.http.HttpSessionAttributeListener;
import jakarta.servlet.http.HttpSessionBindingEvent;
import jakarta.servlet.http.HttpSessionBindingListener;
import jakarta.servlet.http.HttpSessionEvent;
import jakarta.servlet.http.HttpSessionIdListener;
import jakarta.servlet.http.HttpSessionListener;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.TreeMap;
import java.util.regex.Pattern;

/** All that an application and its browser can see during one {@link Sequence}. */
final class Trace {
    private static final Pattern ID = Pattern.compile("[0-9A-F]{32}(-[\\w-]{27})?");
    private static final List<String> LINES = new ArrayList<>();
    private static final List<String> ACTIVATIONS = new ArrayList<>();

    private Trace() {}

    static synchronized void add(String line) {
        LINES.add(line);
    }

    private static synchronized void addActivation(String line) {
        ACTIVATIONS.add(line);
    }

    /** Returns the calls of activation listeners. They have no order, because klatch activates at the next request. */
    static synchronized List<String> takeActivations() {
        List<String> calls = ACTIVATIONS.stream().sorted().toList();
        ACTIVATIONS.clear();
        return calls;
    }

    /** Groups the lines after a command by session. Tomcat expires sessions in the order of their random IDs. */
    static synchronized void groupAfter(String command) {
        int start = LINES.lastIndexOf(command) + 1;
        String earlier = String.join("\n", LINES.subList(0, start));
        LINES.subList(start, LINES.size()).sort(Comparator.comparing(line -> {
            var id = ID.matcher(line);
            return id.find() ? earlier.indexOf(id.group()) : -1;
        }));
    }

    /** Returns and forgets the lines. Session IDs are numbered in the order of their appearance. */
    static synchronized List<String> take() {
        var numbers = new HashMap<String, String>();
        List<String> lines = LINES.stream()
                .map(line -> ID.matcher(line)
                        .replaceAll(id -> numbers.computeIfAbsent(id.group(), absent -> "ID" + numbers.size())))
                .toList();
        LINES.clear();
        ACTIVATIONS.clear();
        return lines;
    }

    static String describe(Object value) {
        return value == null
                ? "null"
                : value.getClass().getSimpleName() + ":" + value.toString().replaceAll("@\\w+", "");
    }

    static String contents(HttpSession session) {
        var values = new TreeMap<String, String>();
        Collections.list(session.getAttributeNames())
                .forEach(name -> values.put(name, describe(session.getAttribute(name))));
        return session.getId() + " " + session.getMaxInactiveInterval() + " " + values;
    }

    private static void add(String callback, HttpSessionBindingEvent event) {
        add(callback + " " + event.getSession().getId() + " " + event.getName() + "=" + describe(event.getValue()));
    }

    /** A value that is not serializable. */
    static class Local implements HttpSessionBindingListener {
        @Override
        public void valueBound(HttpSessionBindingEvent event) {
            add("valueBound " + describe(this), event);
        }

        @Override
        public void valueUnbound(HttpSessionBindingEvent event) {
            add("valueUnbound " + describe(this), event);
        }
    }

    /** A value that changes in place, and may refer to another. */
    static final class Box extends Local implements Serializable, HttpSessionActivationListener {
        int count;
        Box inner;

        @Override
        public void sessionWillPassivate(HttpSessionEvent event) {
            addActivation("sessionWillPassivate " + this);
        }

        @Override
        public void sessionDidActivate(HttpSessionEvent event) {
            addActivation("sessionDidActivate " + this);
        }

        @Override
        public String toString() {
            return count + (inner == null ? "" : "(" + inner + ")");
        }
    }

    static final class Listener implements HttpSessionListener, HttpSessionIdListener, HttpSessionAttributeListener {
        @Override
        public void sessionCreated(HttpSessionEvent event) {
            add("sessionCreated " + contents(event.getSession()));
        }

        @Override
        public void sessionDestroyed(HttpSessionEvent event) {
            add("sessionDestroyed " + contents(event.getSession()));
        }

        @Override
        public void sessionIdChanged(HttpSessionEvent event, String oldId) {
            add("sessionIdChanged " + oldId + " " + event.getSession().getId());
        }

        @Override
        public void attributeAdded(HttpSessionBindingEvent event) {
            add("attributeAdded", event);
        }

        @Override
        public void attributeRemoved(HttpSessionBindingEvent event) {
            add("attributeRemoved", event);
        }

        @Override
        public void attributeReplaced(HttpSessionBindingEvent event) {
            add("attributeReplaced", event);
        }
    }
}
