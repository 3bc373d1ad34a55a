using System.Text.Json;
using Flotilla.Client;
using ZiggyCreatures.Caching.Fusion.Serialization;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Writes FusionCache's JSON format. Unlike FusionCache's own serializer, it also restores tuples, public fields and properties without a
/// public setter.
/// </summary>
internal sealed class DefaultSerializer : IFusionCacheSerializer
{
    private static readonly JsonSerializerOptions Options = JsonDefaults.Restoring(new JsonSerializerOptions { IncludeFields = true });

    /// <inheritdoc/>
    public byte[] Serialize<T>(T? obj) => JsonSerializer.SerializeToUtf8Bytes(obj, Options);

    /// <inheritdoc/>
    public T? Deserialize<T>(byte[] data) => RestoringResolver.Read(data, Options.GetTypeInfo<T>());

    /// <inheritdoc/>
    public ValueTask<byte[]> SerializeAsync<T>(T? obj, CancellationToken token = default) => new(Serialize(obj));

    /// <inheritdoc/>
    public ValueTask<T?> DeserializeAsync<T>(byte[] data, CancellationToken token = default) => new(Deserialize<T>(data));
}
