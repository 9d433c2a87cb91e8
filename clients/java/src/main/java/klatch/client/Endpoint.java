package klatch.client;

import java.net.URISyntaxException;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLSocketFactory;
import org.apache.hc.core5.net.URIAuthority;

/**
 * A URL from the setting "nodes", or a member that discovery has found. It has the host name to resolve, and what is
 * needed to call the resulting addresses. It is immutable.
 */
final class Endpoint {
    private static final Pattern URL = Pattern.compile("http(s?)://(?!:)([^/@?#]+)((?:/[\\w.~%-]+)*)/?");

    final String host;
    final int port;
    /** The Host header, which selects the tenant. */
    final String authority;

    final String pathPrefix;
    /** The factory for TLS connections, or null for plain HTTP. */
    final SSLSocketFactory tls;
    /** The name that the certificate must have. */
    final String serverName;
    /** The member's ID, which a probe of its address must return. It is null for a configured URL. */
    final String memberId;

    private final String text;

    /** Parses a configured URL, or throws IllegalArgumentException. */
    Endpoint(String url, Supplier<SSLSocketFactory> trust) {
        if (url.contains("@")) {
            throw new IllegalArgumentException("nodes: a URL must not have a user or a password; use token");
        }
        Matcher parts = URL.matcher(url);
        if (!parts.matches()) {
            throw new IllegalArgumentException("nodes: \"" + url + "\" is not a URL like http://127.0.0.1:7070");
        }
        text = url;
        tls = parts.group(1).isEmpty() ? null : trust.get();
        authority = parts.group(2);
        pathPrefix = parts.group(3);
        URIAuthority address = parse(authority);
        host = address.getHostName();
        port = portOf(address);
        serverName = host;
        memberId = null;
    }

    /** Parses an entry of the member list that "source" has sent. A malformed entry throws a RuntimeException. */
    Endpoint(Map<String, Object> member, Endpoint source) {
        text = (String) member.get("address");
        tls = source.tls;
        authority = (String) member.getOrDefault("host", source.authority);
        pathPrefix = "";
        URIAuthority address = parse(text);
        host = address.getHostName();
        port = portOf(address);
        serverName = (String) member.getOrDefault("serverName", host);
        memberId = Objects.requireNonNull((String) member.get("id"));
    }

    /** Parses a host and a port. Unlike java.net.URI, it accepts the underscores in Docker's host names. */
    private static URIAuthority parse(String address) {
        try {
            return URIAuthority.create(address);
        } catch (URISyntaxException | IllegalArgumentException e) {
            throw new IllegalArgumentException("nodes: \"" + address + "\" is not a host with a port", e);
        }
    }

    private int portOf(URIAuthority address) {
        int standard = tls == null ? 80 : 443;
        return address.getPort() < 0 ? standard : address.getPort();
    }

    boolean isLearned() {
        return memberId != null;
    }

    /**
     * Ignores the fields that depend on which node has listed a member, such as the Host header. Otherwise, in another
     * node's list, the same members could look like new ones, and the client would close its connections to them.
     */
    @Override
    public boolean equals(Object other) {
        if (!(other instanceof Endpoint)) {
            return false;
        }
        var that = (Endpoint) other;
        return text.equals(that.text) && serverName.equals(that.serverName) && Objects.equals(memberId, that.memberId);
    }

    @Override
    public int hashCode() {
        return text.hashCode();
    }

    @Override
    public String toString() {
        return text;
    }
}
