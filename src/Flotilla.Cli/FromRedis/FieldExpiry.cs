using Flotilla.Backup.Rebuild;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>What is known about the TTLs of a hash's fields before the hash is read page by page.</summary>
internal enum FieldTtls
{
    /// <summary>No field has a TTL, or the key is no hash.</summary>
    None,

    /// <summary>The hash is small, and a field has a TTL.</summary>
    Found,

    /// <summary>The hash is large, and its server supports TTLs for fields.</summary>
    Possible,
}

/// <summary>
/// Finds the hashes whose fields may have TTLs. A put can't store those, so such a hash is copied as a collection, whatever its size.
/// </summary>
internal static class FieldExpiry
{
    /// <summary>Returns the same keys, with <see cref="SourceKey.FieldTtls"/> set.</summary>
    /// <param name="link">The server that has the keys.</param>
    /// <param name="keys">Keys of any type.</param>
    /// <exception cref="CopyException">The server has such hashes, but does not say which.</exception>
    public static async Task<List<SourceKey>> MarkAsync(RedisLink link, List<SourceKey> keys)
    {
        var hashes = keys.FindAll(static key => key is { Type: RecordType.Hash, Refusal: null });
        if (hashes.Count == 0)
        {
            return keys;
        }

        if (await link.CallOptionalAsync("HPTTL", hashes.Select(ArgumentsOf)) is not { } timesToLive)
        {
            return (await Keyspace.ReadAsync(link))?.Find(line => line.Database == link.Database) is not { HasExpiringFields: true }
                ? keys
                : throw new CopyException(
                    $"Redis at {link.Address} has hashes with fields that expire, but refuses HPTTL, which finds them. Allow that command");
        }

        // Each reply has a number for each field, which is -1 if the field has no TTL. A field that is gone may just have expired.
        var marked = hashes.Zip(timesToLive)
            .Where(static pair => pair.First.IsCollection || pair.Second.Items.Any(static ms => ms.Integer != -1))
            .Select(static pair => pair.First)
            .ToHashSet();
        return keys.ConvertAll(key =>
            marked.Contains(key) ? key with { Value = [], FieldTtls = key.IsCollection ? FieldTtls.Possible : FieldTtls.Found } : key);
    }

    // The fields of a large hash are not known yet. Any name then shows whether the server knows the command.
    private static byte[][] ArgumentsOf(SourceKey hash)
    {
        byte[][] names = hash.IsCollection ? [[]] : [.. HashValue.Read(hash.Value)!.Fields.Select(static field => field.Name.ToArray())];
        return [hash.Key, .. RedisLink.Command($"FIELDS {names.Length}"), .. names];
    }
}
