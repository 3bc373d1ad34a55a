using System.Globalization;
using Flotilla.Backup.Rebuild;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Compares the hash fields that have a TTL, one by one. A digest can't cover them, because their expiry times may differ within a
/// tolerance, and because they may expire while the hash is read.
/// </summary>
/// <param name="expiresSoon">Whether a field with this expiry time may have expired on one side already.</param>
/// <param name="toleranceMs">By how much the expiry times may differ.</param>
internal sealed class FieldComparison(Func<long, bool> expiresSoon, long toleranceMs)
{
    // Few enough that the values fit into one reply, unless they are unusually long.
    private const int FieldsPerRequest = 100;
    private const int BytesPerRequest = 256 << 10;

    /// <summary>Says how two hashes differ in their fields with a TTL; null if they do not.</summary>
    /// <param name="first">One hash. It has no such fields unless it <see cref="CollectionSource.ReadsTtls"/>.</param>
    /// <param name="second">The other hash.</param>
    public async Task<string?> DifferenceAsync(CollectionSource first, CollectionSource second) =>
        await FindInOtherAsync(first, second) ?? await FindInOtherAsync(second, first);

    private static long ExpiryOf(ReadOnlyMemory<byte>[] field) => long.Parse(field[2].Span, CultureInfo.InvariantCulture);

    // Looks up each field of one hash that has a TTL in the other hash.
    private async Task<string?> FindInOtherAsync(CollectionSource hash, CollectionSource other)
    {
        if (!hash.ReadsTtls)
        {
            return null;
        }

        var fields = new List<ReadOnlyMemory<byte>[]>();
        var bytes = 0L;
        await foreach (var field in hash.ElementsAsync().Where(field => field.Length > 2 && !expiresSoon(ExpiryOf(field))))
        {
            fields.Add(field);
            bytes += field[0].Length + field[1].Length;
            if (fields.Count == FieldsPerRequest || bytes >= BytesPerRequest)
            {
                if (await CompareAsync(fields, other) is { } difference)
                {
                    return difference;
                }

                fields.Clear();
                bytes = 0;
            }
        }

        return fields.Count == 0 ? null : await CompareAsync(fields, other);
    }

    private async Task<string?> CompareAsync(List<ReadOnlyMemory<byte>[]> fields, CollectionSource other)
    {
        const string OtherExpiry = "other expiry of a field";
        if (!other.ReadsTtls)
        {
            return OtherExpiry;
        }

        var names = fields.ConvertAll(static field => field[0]);
        var values = await other.Call([.. ElementPage.Command("HMGET", other.Key), .. names]);
        var expiries = await other.ExpiriesAsync(names);
        foreach (var (index, field) in fields.Index().Where(pair => !expiresSoon(ExpiryOf(pair.Item))))
        {
            var value = values.Items.ElementAtOrDefault(index);
            if (expiries[index] is not { } expiresAtMs || value is null || !value.Bytes.Span.SequenceEqual(field[1].Span))
            {
                return KeyComparison.OtherValue;
            }

            if (Math.Abs(expiresAtMs - ExpiryOf(field)) > toleranceMs)
            {
                return OtherExpiry;
            }
        }

        return null;
    }
}
