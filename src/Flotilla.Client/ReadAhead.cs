namespace Flotilla.Client;

/// <summary>
/// The keys that a transaction read in its last run, prefetched for the next run. That run then waits for no read, so it is less likely to
/// conflict than a new transaction. A read-only run cannot conflict at all if the records are a consistent snapshot.
/// </summary>
/// <param name="Records">The record of each key; null if there is none.</param>
/// <param name="IsOneMoment">Whether the records are a consistent snapshot.</param>
internal sealed record ReadAhead(IReadOnlyDictionary<FlotillaBytes, FlotillaRecord?> Records, bool IsOneMoment)
{
    public static ReadAhead None { get; } = new(new Dictionary<FlotillaBytes, FlotillaRecord?>(), IsOneMoment: false);

    /// <summary>
    /// Prefetches the keys that the run <paramref name="last"/> has read. After a read-only run, it tries to read them as one snapshot. A
    /// run that writes is validated by its commit anyway, so cheaper independent reads are enough.
    /// </summary>
    public static async Task<ReadAhead> ForAsync(FlotillaTransaction last, IFlotillaDatabase database, CancellationToken cancel)
    {
        var keys = last.ReadKeys;
        var together = last.Writes.Count == 0 && database is FlotillaDatabase real
            ? await real.TryGetTogetherAsync(keys, cancel).ConfigureAwait(false)
            : null;
        var records = together ?? await database.GetManyAsync(keys, cancel).ConfigureAwait(false);
        return new ReadAhead(keys.Zip(records).ToDictionary(), IsOneMoment: together is not null);
    }
}
