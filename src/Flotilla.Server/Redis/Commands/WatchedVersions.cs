using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis.Commands;

/// <summary>Finds the version that a key of <c>WATCH</c> must still have at <c>EXEC</c>.</summary>
internal static class WatchedVersions
{
    private static readonly byte[] Exists = "EXISTS"u8.ToArray();

    /// <summary>
    /// The version of a key's record, or a <see cref="WatchMoment"/> if the key is missing. The version is null if the key has already
    /// changed while it was read, or if there is an error.
    /// </summary>
    /// <param name="client">The client, which has selected the key's database.</param>
    /// <param name="name">The key without the prefix of its database.</param>
    public static async ValueTask<(Version? Version, string? Error)> ReadAsync(ClientState client, ReadOnlyMemory<byte> name)
    {
        var key = RedisDatabase.KeyOf(client.Prefix, name);
        var record = await client.Served.Gateway.GetAsync(key, client.Options with { IsNoTouch = true });
        if (record.Result.Code != ResultCode.NotFound)
        {
            return record.Result.Code == ResultCode.Ok ? (record.Result.Version, null) : (null, RedisErrors.Of(in record));
        }

        // Until an upgrade is finished, a shard can only check that a key of the sharded database is missing at EXEC.
        if (client.Database is null && !client.Server.CapabilitiesOf(Slot.Of(key.Span)).LogSupports(FormatLevel.WatchedMissingKeys))
        {
            return (Version.None, null);
        }

        var read = RedisBatch.Of([[Exists, name]], [], new BatchHead(BatchForm.SubBatch, client.Prefix));
        var answer = await client.Served.Gateway.ExecuteAsync(read, client.Options);
        if (answer.Result.Code != ResultCode.Ok)
        {
            return (null, RedisErrors.OfRedisBatch(client, in answer));
        }

        var replies = answer.Result.Value;
        var isMissing = RedisBatch.TryTakeReply(ref replies, out _, out var found) && found == 0;
        return (isMissing ? WatchMoment.Of(answer.Result.Version) : null, null);
    }
}
