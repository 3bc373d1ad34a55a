using System.Buffers;
using System.ComponentModel;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using ZiggyCreatures.Caching.Fusion.Serialization;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Writes, reads and copies the values of one type. It chooses as Microsoft's <c>HybridCache</c> does: a serializer for the type, the
/// last factory that takes the type, or keyed options for JSON. Without these, the cache's serializer does it. Thread-safe.
/// </summary>
internal sealed class ValueCodec<T>(IFusionCacheSerializer cacheSerializer, IServiceProvider? services)
{
    /// <summary>Text and bytes are stored as they are.</summary>
    public static readonly bool IsRaw = typeof(T) == typeof(string) || typeof(T) == typeof(byte[]);

    private static readonly bool IsImmutable = typeof(T) == typeof(string) || !RuntimeHelpers.IsReferenceOrContainsReferences<T>()
        || (typeof(T).IsSealed && typeof(T).GetCustomAttribute<ImmutableObjectAttribute>() is { Immutable: true });

    private readonly IHybridCacheSerializer<T>? _customSerializer = services is null ? null : FindCustomSerializer(services);
    private readonly ConditionalWeakTable<object, byte[]> _serializedValues = [];

    /// <summary>The application has registered a serializer for this type.</summary>
    public bool IsOwn => _customSerializer is not null;

    /// <summary>Serializes a value into a new array.</summary>
    public byte[] Write(T value)
    {
        if (_customSerializer is not null)
        {
            var buffer = new ArrayBufferWriter<byte>();
            _customSerializer.Serialize(value, buffer);
            return buffer.WrittenSpan.ToArray();
        }

        if (!IsRaw)
        {
            return cacheSerializer.Serialize(value);
        }

        return value is byte[] bytes ? [.. bytes] : Encoding.UTF8.GetBytes(value as string ?? "");
    }

    /// <summary>Deserializes a value, which may keep a reference to the bytes.</summary>
    public T Read(byte[] bytes)
    {
        if (_customSerializer is not null)
        {
            return _customSerializer.Deserialize(new ReadOnlySequence<byte>(bytes));
        }

        if (!IsRaw)
        {
            return cacheSerializer.Deserialize<T>(bytes)!;
        }

        return bytes is T same ? same : (T)(object)Encoding.UTF8.GetString(bytes);
    }

    /// <summary>Returns a copy that is unaffected by later changes to the original.</summary>
    public T Copy(T value) => IsImmutable || value is null ? value : Read(Write(value));

    /// <summary>As <see cref="Copy"/>, for a value in the memory cache. Such a value never changes, so it is serialized once.</summary>
    public T CopyCached(T value)
    {
        var hasNoSerializationToReuse = IsImmutable || IsRaw || typeof(T).IsValueType;
        if (hasNoSerializationToReuse || value is null)
        {
            return Copy(value);
        }

        return Read(_serializedValues.GetOrAdd(value, static (value, codec) => codec.Write((T)value), this));
    }

    private static IHybridCacheSerializer<T>? FindCustomSerializer(IServiceProvider services)
    {
        // AddHybridCache registers defaults for text, bytes and JSON, which are no choice of the application.
        static bool IsFromApplication(object service) => service.GetType().Assembly.GetName().Name != HybridSettings.MicrosoftsAssembly;

        if (services.GetService<IHybridCacheSerializer<T>>() is { } serializer && IsFromApplication(serializer))
        {
            return serializer;
        }

        if (IsRaw)
        {
            return null;
        }

        foreach (var factory in services.GetServices<IHybridCacheSerializerFactory>().Where(IsFromApplication).Reverse())
        {
            if (factory.TryCreateSerializer<T>(out var created))
            {
                return created;
            }
        }

        var options = services.GetKeyedService<JsonSerializerOptions>(typeof(IHybridCacheSerializer<T>))
            ?? services.GetKeyedService<JsonSerializerOptions>(typeof(IHybridCacheSerializer<>));
        return options is null ? null : new Json(options);
    }

    private sealed class Json(JsonSerializerOptions options) : IHybridCacheSerializer<T>
    {
        public T Deserialize(ReadOnlySequence<byte> source) => JsonSerializer.Deserialize<T>(source.FirstSpan, options)!;

        public void Serialize(T value, IBufferWriter<byte> target) => target.Write(JsonSerializer.SerializeToUtf8Bytes(value, options));
    }
}
