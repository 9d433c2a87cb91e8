package klatch.spring.session;

import java.time.Duration;
import java.time.Instant;
import java.util.AbstractMap;
import java.util.Collection;
import java.util.Map;
import java.util.Set;
import klatch.common.Names;
import org.springframework.web.server.WebSession;
import reactor.core.publisher.Mono;

/**
 * The session that a WebFlux application gets. Spring's {@code getAttributes().put} gets the old value before it stores
 * the new one, which must not count as a read by the application. So this wrapper marks the attribute as written before
 * it calls Spring. Getting a marked attribute does not count as a read. {@link ServletWrappers.WriteAware} does the
 * same on servlets.
 *
 * <p>A false read could cost the request its write. The node rejects a write if the request has read the attribute, and
 * a locked save has changed the attribute since.
 *
 * <p>{@code remove} does count as a read, because applications use the value that it returns.
 */
final class WriteAwareWebSession implements WebSession {
    private final WebSession delegate;
    private final KlatchSession session;
    private final Map<String, Object> map;

    WriteAwareWebSession(WebSession delegate, KlatchSession session) {
        this.session = session;
        this.delegate = delegate;
        map = new WriteAwareMap(delegate.getAttributes(), session.attributes);
    }

    @Override
    public Map<String, Object> getAttributes() {
        return map;
    }

    @Override
    public String getId() {
        session.stored.visit.sessions.knownIds.add(session.key);
        return delegate.getId();
    }

    @Override
    public void start() {
        delegate.start();
    }

    @Override
    public boolean isStarted() {
        return delegate.isStarted();
    }

    @Override
    public Mono<Void> changeSessionId() {
        return delegate.changeSessionId();
    }

    @Override
    public Mono<Void> invalidate() {
        return delegate.invalidate();
    }

    @Override
    public Mono<Void> save() {
        return delegate.save();
    }

    @Override
    public boolean isExpired() {
        return delegate.isExpired();
    }

    @Override
    public Instant getCreationTime() {
        return delegate.getCreationTime();
    }

    @Override
    public Instant getLastAccessTime() {
        return delegate.getLastAccessTime();
    }

    @Override
    public void setMaxIdleTime(Duration maxIdleTime) {
        delegate.setMaxIdleTime(maxIdleTime);
    }

    @Override
    public Duration getMaxIdleTime() {
        return delegate.getMaxIdleTime();
    }

    /**
     * The session's attributes. It overrides the methods that AbstractMap implements with entrySet(), because
     * entrySet() counts as a read of every value.
     */
    private static final class WriteAwareMap extends AbstractMap<String, Object> {
        private final Map<String, Object> delegate;
        private final Attributes attributes;

        WriteAwareMap(Map<String, Object> delegate, Attributes attributes) {
            this.delegate = delegate;
            this.attributes = attributes;
        }

        @Override
        public Object put(String name, Object value) {
            attributes.assign(Names.escape(name));
            return delegate.put(name, value);
        }

        @Override
        public Object get(Object name) {
            return delegate.get(name);
        }

        @Override
        public boolean containsKey(Object name) {
            return delegate.containsKey(name);
        }

        @Override
        public Object remove(Object name) {
            return delegate.remove(name);
        }

        @Override
        public void clear() {
            delegate.clear();
        }

        @Override
        public int size() {
            return delegate.size();
        }

        @Override
        public Set<String> keySet() {
            return delegate.keySet();
        }

        @Override
        public Collection<Object> values() {
            return delegate.values();
        }

        @Override
        public Set<Entry<String, Object>> entrySet() {
            return delegate.entrySet();
        }

        /**
         * Uses the toString of Spring's map, which prints no values. AbstractMap's toString would get every value, so
         * merely logging the map would count as reading all attributes.
         */
        @Override
        public String toString() {
            return delegate.toString();
        }
    }
}
