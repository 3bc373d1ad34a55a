using Flotilla.Backup.Rebuild;
using Flotilla.Redis;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Finds the hashes that have a field with its own TTL. They are not copied, because Flotilla would keep such a field for ever, even if it
/// is a token or a session.
/// </summary>
internal static class FieldExpiry
{
    private const string Refusal = "hash with fields that expire";

    /// <summary>Returns the same keys, with a refusal for each such hash.</summary>
    /// <param name="link">The server that has the keys.</param>
    /// <param name="keys">Keys of any type.</param>
    /// <param name="skipsLargeHashes">Whether to leave the hashes unexamined that would have to be read page by page.</param>
    /// <exception cref="CopyException">The server has such hashes, but does not say which.</exception>
    public static async Task<List<SourceKey>> RefuseAsync(RedisLink link, List<SourceKey> keys, bool skipsLargeHashes)
    {
        var hashes = keys.FindAll(static key => key is { Type: RecordType.Hash, Refusal: null });
        var small = hashes.Where(static hash => !hash.IsCollection)
            .Select(static hash => new Fields(hash, [.. HashValue.Read(hash.Value)!.Fields.Select(static field => field.Name)]));
        var refused = await FindAsync(link, [.. small]) ?? [];
        foreach (var large in hashes.Where(hash => hash.IsCollection && !skipsLargeHashes))
        {
            refused.AddRange(await FindInPagesAsync(link, large));
        }

        var isRefused = refused.ToHashSet();
        return keys.ConvertAll(key => isRefused.Contains(key) ? key with { Value = [], Refusal = Refusal } : key);
    }

    // Returns the hashes in which one of the named fields has a TTL; null if no field can have one, because the server lacks HPTTL.
    private static async Task<List<SourceKey>?> FindAsync(RedisLink link, List<Fields> hashes)
    {
        if (hashes.Count == 0)
        {
            return [];
        }

        var timesToLive = await link.CallOptionalAsync("HPTTL", hashes.Select(static byte[][] (fields) =>
        [
            fields.Hash.Key, .. RedisLink.Command($"FIELDS {fields.Names.Length}"), .. fields.Names.Select(static name => name.ToArray()),
        ]));
        if (timesToLive is null
            && (await Keyspace.ReadAsync(link))?.Find(line => line.Database == link.Database) is { HasExpiringFields: true })
        {
            throw new CopyException(
                $"Redis at {link.Address} has hashes with fields that expire, but refuses HPTTL, which finds them. Allow that command");
        }

        // Each reply has a number for each field, which is negative if the field has no expiry.
        return timesToLive?.Zip(hashes)
            .Where(static pair => pair.First.Items.Any(static ms => ms.Integer >= 0))
            .Select(static pair => pair.Second.Hash)
            .ToList();
    }

    private static async Task<List<SourceKey>> FindInPagesAsync(RedisLink link, SourceKey hash)
    {
        var pages = new CollectionSource(
            RecordType.Hash, hash.Key, async command => (await link.CallAsync([[.. command.Select(static word => word.ToArray())]]))[0]);
        await foreach (var names in pages.ElementsAsync().Select(static field => field[0]).Chunk(ElementPage.MaxCount))
        {
            var found = await FindAsync(link, [new Fields(hash, names)]);
            if (found is not [])
            {
                return found ?? [];
            }
        }

        return [];
    }

    private sealed record Fields(SourceKey Hash, ReadOnlyMemory<byte>[] Names);
}
