using Flotilla.Client;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>Finds the records of Flotilla that a copy could overwrite or delete.</summary>
internal static class ExistingRecords
{
    /// <summary>Returns the key of one such record in the given databases of Redis; null if there is none.</summary>
    public static async Task<byte[]?> FindAsync(RedisSource source, IEnumerable<int> databases, FlotillaClient client, CopyRetries retries)
    {
        foreach (var prefix in databases.Select(source.PrefixOf))
        {
            var matching = RedisDatabase.KeyOf(prefix, Glob.PrefixOf(source.Match));
            string? cursor = null;
            do
            {
                // Usually the first record decides, so the first page has only one.
                var pageSize = cursor is null ? 1 : 1000;
                var page = await retries.ReadAsync(() => client.ListAsync(matching, pageSize, cursor, retries.Stop));
                var keys = page.Items.Select(RecordBytes.KeyOf);

                // An empty prefix also lists the records of the other Redis databases, which do not count.
                if (keys.FirstOrDefault(key => !prefix.IsEmpty || RedisDatabase.PrefixLength(key) == 0) is { } first)
                {
                    return first;
                }

                cursor = page.Cursor;
            }
            while (cursor is not null);
        }

        return null;
    }
}
