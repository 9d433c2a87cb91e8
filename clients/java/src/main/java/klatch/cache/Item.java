package klatch.cache;

import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import klatch.client.Sha256;

/** One scope of a call, with its value if it has one, and the future for its result. */
final class Item<R> {
    /** An upper bound for an item's JSON, without its value. */
    private static final int OVERHEAD_BYTES = 256;

    final String scope;
    final CompletableFuture<R> result = new CompletableFuture<>();
    /** The epoch of the miss that a set follows, if the owner may count from it, or else null. */
    Long missed;

    private final Value value;
    private final List<String> tags;

    Item(String scope) {
        this(scope, null, List.of());
    }

    /** "value" may be null. */
    Item(String scope, Value value, List<String> tags) {
        this.scope = scope;
        this.value = value;
        this.tags = tags;
    }

    static List<String> scopesOf(List<? extends Item<?>> items) {
        return items.stream().map(item -> item.scope).collect(Collectors.toList());
    }

    /** Returns the items of a fill or a put. */
    static List<Map<String, Object>> jsonOf(List<? extends Item<?>> items) {
        return items.stream().map(Item::toJson).collect(Collectors.toList());
    }

    /** Returns the values that follow the {@linkplain #jsonOf JSON}. */
    static List<byte[]> valuesOf(List<? extends Item<?>> items) {
        return items.stream().filter(Item::isShared).map(Item::bytes).collect(Collectors.toList());
    }

    private boolean isShared() {
        return value != null && !value.isTooLarge();
    }

    private byte[] bytes() {
        return value.bytes;
    }

    boolean hasValue() {
        return value != null;
    }

    int size() {
        return OVERHEAD_BYTES + (isShared() ? value.bytes.length : 0);
    }

    /** If the value is too large, the owner gets its digest. */
    private Map<String, Object> toJson() {
        if (value == null) {
            return Map.of("key", scope);
        }
        String field = isShared() ? "length" : "digest";
        Object content = isShared() ? value.bytes.length : Base64.getEncoder().encodeToString(Sha256.of(value.bytes));
        return missed == null
                ? Map.of("key", scope, field, content, "tags", tags, "ttlMs", value.millisLeft())
                : Map.of("key", scope, field, content, "tags", tags, "ttlMs", value.millisLeft(), "missed", missed);
    }
}
