using System.Text;
using Flotilla.Contracts;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>A key of Redis as a record of Flotilla.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value. A hash is in Flotilla's encoding. Empty for a collection.</param>
/// <param name="ExpiresAtMs">When the key expires, in milliseconds since 1970 by the clock of Flotilla's shards; 0 for never.</param>
/// <param name="Refusal">Why the key can't be copied, in which case it has no value here; otherwise null.</param>
/// <param name="Type">The key's type.</param>
internal sealed record SourceKey(byte[] Key, byte[] Value, long ExpiresAtMs = 0, string? Refusal = null, RecordType Type = default)
{
    /// <summary>Whether the key is a collection, whose elements must still be read.</summary>
    public bool IsCollection => Refusal is null && Type != RecordType.String && Value.Length == 0;

    /// <summary>Whether the fields of a hash must be read with their TTLs.</summary>
    public FieldTtls FieldTtls { get; init; }
}

/// <summary>
/// Reads keys from Redis for <c>flotilla copy-redis</c>, in groups of bounded size. It asks for sizes first, so a huge value is never
/// fetched. Strings and small hashes are fetched whole. Larger hashes and the other collections are only identified here, and the caller
/// reads their elements page by page. A "refusal" is the reason why Flotilla can't store a key.
/// </summary>
/// <param name="source">The Redis.</param>
/// <param name="maxKeyBytes">Flotilla's longest key.</param>
/// <param name="maxValueBytes">Flotilla's longest value.</param>
internal sealed class KeyReader(RedisSource source, long maxKeyBytes, long maxValueBytes)
{
    /// <summary>The time of expiry of a key that does not exist.</summary>
    public const long Absent = -1;

    private const int GroupBytes = 1 << 20;
    private const int GroupFields = 10_000;
    private static readonly byte[][] AllFields = RedisLink.Command("SAMPLES 0");

    /// <summary>Flotilla's longest key.</summary>
    public int MaxKeyBytes => int.CreateSaturating(maxKeyBytes);

    /// <summary>The type that has this name in Redis; a string for any other name.</summary>
    public static RecordType TypeOf(string? name) => Array.Find(Enum.GetValues<RecordType>(), type => RecordTypes.NameOf(type) == name);

    /// <summary>When keys expire, as <see cref="SourceKey.ExpiresAtMs"/>, or <see cref="Absent"/>.</summary>
    public static async Task<long[]> ExpiriesAsync(RedisLink link, IEnumerable<byte[]> keys)
    {
        // A time to live does not depend on the clock of Redis, which may differ from Flotilla's.
        var timesToLive = await link.CallAsync([.. keys.Select(static key => RedisLink.Command("PTTL", key))]);
        var now = link.Time.UtcMs();
        return Array.ConvertAll(timesToLive, ms => ms.Integer switch
        {
            // PTTL returns -2 for a missing key, and -1 for a key without an expiry.
            -2 => Absent,
            -1 => 0,
            _ => now + Math.Min(ms.Integer, long.MaxValue - now),
        });
    }

    /// <summary>The number of elements of each collection, except where the server refuses to tell.</summary>
    public static async Task<Dictionary<SourceKey, long>> LengthsAsync(RedisLink link, IEnumerable<SourceKey> collections)
    {
        var lengths = new Dictionary<SourceKey, long>();
        foreach (var ofType in collections.GroupBy(static key => key.Type))
        {
            var command = ofType.Key switch
            {
                RecordType.List => "LLEN",
                RecordType.Set => "SCARD",
                RecordType.SortedSet => "ZCARD",
                RecordType.Stream => "XLEN",
                _ => "HLEN",
            };
            foreach (var (key, length) in ofType.Zip(await link.CallOptionalAsync(command, ofType.Select(ArgumentsOf)) ?? []))
            {
                lengths[key] = length.Integer;
            }
        }

        return lengths;

        static byte[][] ArgumentsOf(SourceKey key) => [key.Key];
    }

    /// <summary>Why Flotilla can't have a record with this key; null if it can.</summary>
    public string? KeyRefusal(RedisLink link, byte[] key) => (source.PrefixOf(link.Database).Length + key.Length) switch
    {
        0 => "empty key",
        _ when source.PrefixOf(link.Database).IsEmpty && RedisDatabase.PrefixLength(key) > 0 =>
            "key that begins with the prefix of a database",
        var length => length > maxKeyBytes ? "key over --max-key" : null,
    };

    /// <summary>Why Flotilla can't have a string or an element of this length; null if it can.</summary>
    public string? ValueRefusal(long bytes) => bytes > maxValueBytes ? "value over --max-value" : null;

    /// <summary>Reads keys. Leaves out those that are deleted or change their type meanwhile.</summary>
    /// <param name="link">The server that has the keys.</param>
    /// <param name="keys">The keys.</param>
    public async IAsyncEnumerable<List<SourceKey>> ReadAsync(RedisLink link, byte[][] keys)
    {
        var facts = await MeasureAsync(link, keys);
        var groups = GroupsUpTo(facts, BytesToFetch, GroupBytes);
        foreach (var group in groups)
        {
            yield return await FieldExpiry.MarkAsync(link, await FetchAsync(link, group));
        }
    }

    // A value of unknown size counts as a whole group, so that it is fetched alone.
    private static long BytesToFetch(KeyFacts key)
    {
        var valueBytes = key.IsFetchedWhole ? key.Bytes ?? GroupBytes : 0;
        return key.Key.Length + valueBytes;
    }

    // Splits keys into groups whose total weight is within the limit. A group may exceed the limit only if it has a single key.
    private static IEnumerable<List<KeyFacts>> GroupsUpTo(List<KeyFacts> keys, Func<KeyFacts, long> weightOf, long limit)
    {
        var start = 0;
        while (start < keys.Count)
        {
            var weight = weightOf(keys[start]);
            var end = start + 1;
            while (end < keys.Count && weight + weightOf(keys[end]) <= limit)
            {
                weight += weightOf(keys[end]);
                end++;
            }

            yield return keys[start..end];
            start = end;
        }
    }

    // Sends a command for each key, and pairs the keys with the replies. The list is empty if the server lacks the command.
    private static async Task<List<(KeyFacts Key, RespReply Reply)>> CallOptionalAsync(
        RedisLink link, List<KeyFacts> keys, string words, params byte[][] argumentsAfterKey) =>
        [.. keys.Zip(await link.CallOptionalAsync(words, keys.Select(byte[][] (key) => [key.Key, .. argumentsAfterKey])) ?? [])];

    private static async Task<List<(KeyFacts Key, RespReply Reply)>> RequestAsync(RedisLink link, List<KeyFacts> keys, string words) =>
        [.. keys.Zip(await link.CallAsync(keys.ConvertAll(key => RedisLink.Command(words, key.Key))))];

    /// <summary>Asks for the type and size of each key, to decide whether it is fetched whole, read page by page, or refused.</summary>
    private async Task<List<KeyFacts>> MeasureAsync(RedisLink link, byte[][] names)
    {
        var keys = names.Select(key => new KeyFacts(key) { Refusal = KeyRefusal(link, key) }).ToList();
        foreach (var (key, type) in await RequestAsync(link, keys.FindAll(static key => key.IsFetchedWhole), "TYPE"))
        {
            key.Type = TypeOf(type.Text);
            key.IsPaged = key.Type > RecordType.Hash; // Every type except strings and hashes.
            var isKnownType = key.Type != RecordType.String || type.Text is "string" or "none";
            key.Refusal = isKnownType ? null : $"type {type.Text}";
        }

        var strings = keys.FindAll(static key => key.IsFetchedWhole && !key.IsHash);
        foreach (var (key, length) in await CallOptionalAsync(link, strings, "STRLEN"))
        {
            key.Bytes = length.Integer;
            key.Refusal = ValueRefusal(length.Integer);
        }

        // A field takes at least 3 bytes: two lengths and a name. Counting the bytes of millions of fields would block Redis.
        foreach (var (key, count) in await CallOptionalAsync(link, keys.FindAll(static key => key.IsFetchedWhole && key.IsHash), "HLEN"))
        {
            key.Fields = count.Integer;
            key.IsPaged = count.Integer * 3 > maxValueBytes;
        }

        // A hash's memory usage is not its encoded size, so it can't rule out a key. It only saves measuring each field of a small hash.
        var hashes = keys.FindAll(static key => key.IsFetchedWhole && key.Fields > 0);
        foreach (var (key, memory) in await CallOptionalAsync(link, hashes, "MEMORY USAGE", AllFields))
        {
            key.Bytes = memory.Integer > 0 && memory.Integer <= maxValueBytes ? memory.Integer : null;
        }

        foreach (var group in GroupsUpTo(hashes.FindAll(static key => key.Bytes is null), static key => key.Fields, GroupFields))
        {
            await MeasureFieldsAsync(link, group);
        }

        return keys;
    }

    private async Task MeasureFieldsAsync(RedisLink link, List<KeyFacts> hashes)
    {
        var fields = (await CallOptionalAsync(link, hashes, "HKEYS"))
            .SelectMany(static hash => hash.Reply.Items.Select(name => (Hash: hash.Key, Name: name.Bytes.ToArray()))).ToList();
        var lengths = await link.CallOptionalAsync("HSTRLEN", fields.Select(static byte[][] (field) => [field.Hash.Key, field.Name]));
        foreach (var ((hash, name), length) in fields.Zip(lengths ?? []))
        {
            CountField(hash, name.Length, length.Integer);
        }
    }

    private void CountField(KeyFacts hash, long nameBytes, long valueBytes)
    {
        hash.Bytes = (hash.Bytes ?? 0) + nameBytes + valueBytes;
        hash.IsPaged = hash.Bytes > maxValueBytes;
        hash.Refusal ??= ValueRefusal(Math.Max(nameBytes, valueBytes));
    }

    private async Task<List<SourceKey>> FetchAsync(RedisLink link, List<KeyFacts> group)
    {
        foreach (var (key, reply) in await RequestAsync(link, group.FindAll(static key => key.IsFetchedWhole && !key.IsHash), "GET"))
        {
            key.Value = reply.Kind == RespReplyKind.BulkString ? reply.Bytes.ToArray() : null;
        }

        var hashes = group.FindAll(static key => key.IsFetchedWhole && key.IsHash);
        foreach (var (key, reply) in await CallOptionalAsync(link, hashes.FindAll(static key => key.Bytes is not null), "HGETALL"))
        {
            key.Value = reply.Items.Count > 0 ? HashValue.Encode(FieldsOf(reply)) : null;
        }

        foreach (var key in hashes.Where(static key => key.Value is null))
        {
            await ScanFieldsAsync(link, key);
        }

        // The result has the refused keys, and then the keys that still exist, each with its expiry.
        var read = group.FindAll(static key => key.Refusal is not null)
            .ConvertAll(static key => new SourceKey(key.Key, [], Refusal: key.Refusal));
        var found = group.FindAll(static key => key.Refusal is null && (key.IsPaged || key.Value is not null));
        foreach (var (key, expiresAtMs) in found.Zip(await ExpiriesAsync(link, found.Select(static key => key.Key))))
        {
            // A value may be larger than it was measured, so check its size again.
            key.IsPaged |= key.IsHash && key.Value?.Length > maxValueBytes;
            string? refusal = null;
            if (!key.IsPaged && !key.IsHash)
            {
                refusal = RecordTypes.Of(key.Value) != RecordType.String
                    ? "string that begins with Flotilla's mark of a hash"
                    : ValueRefusal(key.Value!.Length);
            }

            if (expiresAtMs != Absent)
            {
                var hasValue = refusal is null && !key.IsPaged;
                read.Add(new SourceKey(key.Key, hasValue ? key.Value! : [], expiresAtMs, refusal, key.Type));
            }

            // The keys of a whole page stay in memory, so release their values.
            key.Value = null;
        }

        return read;
    }

    // For servers that report no size, or forbid HGETALL. Stops at the size limit. HSCAN may return a field twice.
    private async Task ScanFieldsAsync(RedisLink link, KeyFacts key)
    {
        var fields = new List<HashField>();
        var names = new HashSet<string>(StringComparer.Ordinal);
        var cursor = "0";
        key.Bytes = 0;
        do
        {
            var reply = await link.CallOneAsync("HSCAN", [key.Key, .. RedisLink.Command($"{cursor} COUNT 100")]);
            if (reply.Items is not [var next, var page])
            {
                return; // The key is no longer a hash.
            }

            foreach (var field in FieldsOf(page))
            {
                var isNew = names.Add(Encoding.Latin1.GetString(field.Name.Span));
                if (isNew)
                {
                    fields.Add(field);
                    CountField(key, field.Name.Length, field.Value.Length);
                }
            }

            cursor = next.Text;
        }
        while (cursor is not "0" && key.IsFetchedWhole);
        key.Value = key.IsFetchedWhole && fields.Count > 0 ? HashValue.Encode(fields) : null;
    }

    private static IEnumerable<HashField> FieldsOf(RespReply pairs) =>
        pairs.Items.Chunk(2).Select(static field => new HashField(field[0].Bytes, field[1].Bytes));

    // What is known about a key so far.
    private sealed record KeyFacts(byte[] Key)
    {
        public RecordType Type { get; set; }

        public bool IsHash => Type == RecordType.Hash;

        // Whether the key will be read later, page by page.
        public bool IsPaged { get; set; }

        public long Fields { get; set; }

        // About how many bytes the value has; null if that is unknown.
        public long? Bytes { get; set; }

        public byte[]? Value { get; set; }

        public string? Refusal { get; set; }

        public bool IsFetchedWhole => Refusal is null && !IsPaged;
    }
}
