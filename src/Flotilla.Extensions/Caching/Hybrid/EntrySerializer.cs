using System.Buffers.Binary;
using System.Collections.Concurrent;
using ZiggyCreatures.Caching.Fusion.Internals.Distributed;
using ZiggyCreatures.Caching.Fusion.Serialization;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Serializes the entries of a FusionCache, each a value with its metadata. Usually the cache's serializer writes the whole entry. The
/// value is stored apart from the metadata only if its type has its own serializer, or if it is text or bytes that would otherwise not
/// fit into a record. Thread-safe.
/// </summary>
/// <remarks>
/// An entry whose value is stored apart has this layout. Its head is the serialized entry with a placeholder, 0, as the value.
/// <code>FF 'F' 'H' 1 | length of the head: u32, little-endian | head | value</code>
/// </remarks>
/// <param name="inner">The cache's serializer.</param>
/// <param name="services">Provides the serializers of <c>HybridCache</c>; null for a plain FusionCache.</param>
internal sealed class EntrySerializer(IFusionCacheSerializer inner, IServiceProvider? services) : IFusionCacheSerializer
{
    private const int HeadOffset = 8; // After the mark and the length.
    private const int DefaultMaxValue = 1 << 20;

    private readonly ConcurrentDictionary<Type, object> _valueCodecs = [];
    private readonly ConcurrentDictionary<Type, IEntryCodec?> _entryCodecs = [];

    private interface IEntryCodec
    {
        byte[] Write(object entry);

        object? Read(byte[] data);
    }

    private static ReadOnlySpan<byte> Mark => [0xFF, (byte)'F', (byte)'H', 1];

    /// <summary>How the values of a type are written and copied.</summary>
    public ValueCodec<T> ValuesOf<T>() =>
        (ValueCodec<T>)_valueCodecs.GetOrAdd(typeof(T), static (_, of) => new ValueCodec<T>(of.inner, of.services), (inner, services));

    /// <summary>Whether one entry was made before another; false if either is missing or can't be read.</summary>
    public bool IsOlder(byte[]? entry, byte[]? other) => IsLess(entry, other, TimestampOf);

    /// <summary>
    /// Compares two of the entries in which FusionCache stores when a tag was invalidated. The times in their values count, and not the
    /// entries' own timestamps, because FusionCache may write an old time into a new entry.
    /// </summary>
    public bool IsOlderTag(byte[]? entry, byte[]? other) =>
        IsLess(entry, other, data => inner.Deserialize<FusionCacheDistributedEntry<long>>(data)?.Value);

    /// <inheritdoc/>
    public byte[] Serialize<T>(T? obj) => obj is not null && EntryCodecOf(typeof(T)) is { } codec ? codec.Write(obj) : inner.Serialize(obj);

    /// <inheritdoc/>
    public T? Deserialize<T>(byte[] data) => EntryCodecOf(typeof(T)) is { } codec ? (T?)codec.Read(data) : inner.Deserialize<T>(data);

    /// <inheritdoc/>
    public ValueTask<byte[]> SerializeAsync<T>(T? obj, CancellationToken token = default) => new(Serialize(obj));

    /// <inheritdoc/>
    public ValueTask<T?> DeserializeAsync<T>(byte[] data, CancellationToken token = default) => new(Deserialize<T>(data));

    private static bool IsLess(byte[]? entry, byte[]? other, Func<byte[], long?> timeOf)
    {
        try
        {
            return entry is not null && other is not null && timeOf(entry) < timeOf(other);
        }
        catch (Exception)
        {
            return false; // Each serializer has exceptions of its own.
        }
    }

    private static FusionCacheDistributedEntry<int> HeadOf(IFusionCacheSerializer inner, byte[] data, out int end)
    {
        end = HeadOffset + BinaryPrimitives.ReadInt32LittleEndian(data.AsSpan(Mark.Length));
        return inner.Deserialize<FusionCacheDistributedEntry<int>>(data[HeadOffset..end])!;
    }

    private static FusionCacheDistributedEntry<TNew> WithValue<TOld, TNew>(FusionCacheDistributedEntry<TOld> entry, TNew value) =>
        new(value, entry.Timestamp, entry.LogicalExpirationTimestamp, entry.Tags, entry.Metadata);

    private long? TimestampOf(byte[] data) => data.AsSpan().StartsWith(Mark)
        ? HeadOf(inner, data, out _).Timestamp
        : inner.Deserialize<FusionCacheDistributedEntry<object>>(data)?.Timestamp;

    /// <summary>The codec for a type <c>FusionCacheDistributedEntry&lt;T&gt;</c>; null for any other type.</summary>
    private IEntryCodec? EntryCodecOf(Type type) => _entryCodecs.GetOrAdd(type, static (type, owner) => owner.CreateEntryCodec(type), this);

    private IEntryCodec? CreateEntryCodec(Type type)
    {
        var isEntry = type.IsGenericType && type.GetGenericTypeDefinition() == typeof(FusionCacheDistributedEntry<>);
        if (!isEntry)
        {
            return null;
        }

        var codecType = typeof(EntryCodec<>).MakeGenericType(type.GenericTypeArguments);
        return (IEntryCodec?)Activator.CreateInstance(codecType, this, inner);
    }

    private sealed class EntryCodec<T>(EntrySerializer owner, IFusionCacheSerializer inner) : IEntryCodec
    {
        private readonly ValueCodec<T> _values = owner.ValuesOf<T>();

        // A primitive value always stays inside its entry, because IsOlderTag must be able to read the time of a tag there.
        private bool IsAlwaysApart => _values.IsOwn && !typeof(T).IsPrimitive;

        public byte[] Write(object entry)
        {
            var typed = (FusionCacheDistributedEntry<T>)entry;
            if (typed.Value is null || !IsAlwaysApart)
            {
                var whole = inner.Serialize(typed);
                if (whole.Length <= DefaultMaxValue || !ValueCodec<T>.IsRaw)
                {
                    return whole;
                }
            }

            var head = inner.Serialize(WithValue(typed, 0));
            byte[] data = [.. Mark, 0, 0, 0, 0, .. head, .. _values.Write(typed.Value)];
            BinaryPrimitives.WriteInt32LittleEndian(data.AsSpan(Mark.Length), head.Length);
            return data;
        }

        public object? Read(byte[] data)
        {
            if (data.AsSpan().StartsWith(Mark))
            {
                return WithValue(HeadOf(inner, data, out var end), _values.Read(data[end..]));
            }

            // If the value should have been stored apart, then it was written without the type's own serializer, and may lack members.
            var entry = inner.Deserialize<FusionCacheDistributedEntry<T>>(data);
            var mayLackMembers = IsAlwaysApart && !ValueCodec<T>.IsRaw && entry is { Value: not null };
            return mayLackMembers ? null : entry; // Null counts as a miss.
        }
    }
}
