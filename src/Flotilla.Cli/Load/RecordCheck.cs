using System.Globalization;
using Flotilla.Server;

namespace Flotilla.Cli.Load;

/// <summary>What the user has decided about records whose meaning the input leaves open.</summary>
/// <param name="LastWins">Whether a key may appear again with other content, which then replaces the earlier content.</param>
/// <param name="LeaseExpiry">When records expire that had a lease in etcd; null if the user has not said.</param>
internal sealed record LoadChoices(bool LastWins, Expiry? LeaseExpiry);

/// <summary>
/// Applies the user's <see cref="LoadChoices"/> to well-formed records. One instance must see all records of one pass over the input, in
/// order, including those that a resumed load skips.
/// </summary>
/// <param name="choices">What the user has decided.</param>
/// <param name="unit">See <see cref="RecordReader.Unit"/>.</param>
internal sealed class RecordCheck(LoadChoices choices, string unit) : IDisposable
{
    private const int MaxShownKeyBytes = 100;

    private readonly SeenKeys? _seen = choices.LastWins ? null : new SeenKeys();

    /// <summary>Returns the record as it is to be stored, or with a problem if storing it would need a guess.</summary>
    /// <exception cref="IOException">The keys of a large input can't be written to a temporary file.</exception>
    public InputRecord Apply(InputRecord record)
    {
        if (record.Problem is not null)
        {
            return record;
        }

        if (record.HasLease)
        {
            if (choices.LeaseExpiry is not { } expiry)
            {
                return record with
                {
                    Problem = $"the key '{Shown(record.Key)}' has a lease in etcd, and the export does not say when it ends. "
                        + "Give such keys a TTL, as in --lease-ttl 1m, or keep them with --lease-ttl never",
                };
            }

            record = record with { Expiry = expiry };
        }

        if (_seen?.Add(record) is not { } earlierLine)
        {
            return record;
        }

        var earlier = string.Create(CultureInfo.InvariantCulture, $"{unit} {earlierLine}");
        return record with
        {
            Problem = $"duplicate key '{Shown(record.Key)}': {earlier} has another value or expiry for it. If a label, namespace or "
                + "other field tells them apart, make that part of the key. To keep only the last one, use --last-wins",
        };
    }

    /// <summary>Frees the memory or the temporary file.</summary>
    public void Dispose() => _seen?.Dispose();

    private static string Shown(byte[] key) =>
        key.Length <= MaxShownKeyBytes ? Printable.Field(key) : $"{Printable.Field(key.AsSpan(0, MaxShownKeyBytes))}…";
}
