package klatch.client;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/**
 * The settings of a {@link Client}. A null or blank field falls back on the environment. The methods return the
 * effective values, and throw IllegalArgumentException for invalid ones.
 */
public final class ClientSettings {
    private static final Pattern LIST_ITEM = Pattern.compile("(?U)[^\\s,;]+");
    private static final Pattern SECONDS = Pattern.compile("(\\d{1,9}) ?s?");

    /** The byte order mark with which Windows begins a file in UTF-8, as {@link #read} would return it. */
    private static final String BYTE_ORDER_MARK = "\u00EF\u00BB\u00BF";

    public String nodes;
    public String token;
    public String ca;
    public String discovery;
    public int timeoutSeconds = 10;

    /** The name of the application whose sessions the client serves, or null for a cache's client. */
    public String application;

    /**
     * Returns the settings from Spring's properties. The function gets a name without "klatch.", and returns the value
     * or null.
     */
    public static ClientSettings of(UnaryOperator<String> properties) {
        var settings = new ClientSettings();
        settings.nodes = properties.apply("nodes");
        settings.token = properties.apply("token");
        settings.ca = properties.apply("ca");
        settings.discovery = properties.apply("discovery");
        String timeout = properties.apply("timeout");
        if (timeout != null) {
            Matcher seconds = SECONDS.matcher(timeout.strip());
            if (!seconds.matches()) {
                throw new IllegalStateException("klatch.timeout must be a number of seconds");
            }
            settings.timeoutSeconds = Integer.parseInt(seconds.group(1));
        }
        return settings;
    }

    List<Endpoint> endpoints() {
        var endpoints = new ArrayList<Endpoint>();
        Matcher urls = LIST_ITEM.matcher(valueOf(nodes, "KLATCH_NODES", "http://127.0.0.1:7070"));
        while (urls.find()) {
            endpoints.add(new Endpoint(urls.group(), this::tls));
        }
        if (endpoints.isEmpty()) {
            throw new IllegalArgumentException("nodes needs a URL");
        }
        return endpoints;
    }

    /** Returns the value of the Authorization header, or null. */
    String authorization() {
        String value = valueOf(token, "KLATCH_TOKEN", null);
        if (value == null) {
            value = readToken(valueOf(null, "KLATCH_TOKEN_FILE", null));
        }
        if (value != null && !value.matches("\\p{Graph}+")) {
            throw new IllegalArgumentException("token must be printable ASCII without spaces");
        }
        return value == null ? null : "Bearer " + value;
    }

    /**
     * Returns the value of the Klatch-Application header, or null. With ";unnamed", the node also serves the sessions
     * that were stored without a name. That is safe in Java, where a session's secret depends on the name.
     */
    String applicationHeader() {
        return application == null
                ? null
                : URLEncoder.encode(application, StandardCharsets.UTF_8).replace("+", "%20") + ";unnamed";
    }

    /** Returns the token in a file, or null if no file is named. */
    static String readToken(String file) {
        if (file == null) {
            return null;
        }
        try {
            String value = read(file).strip();
            if (value.isEmpty()) {
                throw new IllegalArgumentException("KLATCH_TOKEN_FILE: " + file + " is empty");
            }
            if (!value.matches("\\p{Graph}+")) {
                throw new IllegalArgumentException(
                        "KLATCH_TOKEN_FILE: " + file + " must hold one token and nothing else, in UTF-8");
            }
            return value;
        } catch (IOException e) {
            throw new IllegalArgumentException("KLATCH_TOKEN_FILE: " + e, e);
        }
    }

    boolean discovers() {
        String value = valueOf(discovery, "KLATCH_DISCOVERY", "true");
        if (!value.matches("(?i)true|yes|on|1|false|no|off|0")) {
            throw new IllegalArgumentException("discovery must be true or false, not \"" + value + "\"");
        }
        return value.matches("(?i)true|yes|on|1");
    }

    long timeoutNanos() {
        if (timeoutSeconds < 1) {
            throw new IllegalArgumentException("timeout must be at least 1 second");
        }
        return TimeUnit.SECONDS.toNanos(timeoutSeconds);
    }

    private SSLSocketFactory tls() {
        String file = valueOf(ca, "KLATCH_CA", null);
        try {
            return (file == null ? SSLContext.getDefault() : trusting(file)).getSocketFactory();
        } catch (IOException | GeneralSecurityException e) {
            throw new IllegalArgumentException("ca: " + file + " must be a PEM file, in UTF-8: " + e, e);
        }
    }

    private static SSLContext trusting(String file) throws IOException, GeneralSecurityException {
        var roots = KeyStore.getInstance(KeyStore.getDefaultType());
        roots.load(null, null);
        var in = new ByteArrayInputStream(read(file).getBytes(StandardCharsets.ISO_8859_1));
        for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(in)) {
            roots.setCertificateEntry("root" + roots.size(), certificate);
        }
        if (roots.size() == 0) {
            throw new IOException(file + " has no certificate");
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(roots);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    /** Returns one character for each byte, since the comments in a bundle of certificates may be in any encoding. */
    private static String read(String file) throws IOException {
        return Files.readString(Path.of(file), StandardCharsets.ISO_8859_1).replaceFirst("^" + BYTE_ORDER_MARK, "");
    }

    private static String valueOf(String setting, String variable, String otherwise) {
        String value = setting == null || setting.isBlank() ? System.getenv(variable) : setting;
        return value == null || value.isBlank() ? otherwise : value.strip();
    }
}
