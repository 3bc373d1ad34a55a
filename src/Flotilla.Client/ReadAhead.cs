namespace Flotilla.Client;

/// <summary>
/// The keys of a transaction's last run, read again for the next one. That run then waits for no read, so it has a better chance than
/// a new transaction. If it only reads, and the records are of one moment, it cannot lose.
/// </summary>
/// <param name="Records">The record of each key; null if there is none.</param>
/// <param name="IsOneMoment">Whether all were as shown at the same time.</param>
internal sealed record ReadAhead(IReadOnlyDictionary<FlotillaBytes, FlotillaRecord?> Records, bool IsOneMoment)
{
    public static ReadAhead None { get; } = new(new Dictionary<FlotillaBytes, FlotillaRecord?>(), IsOneMoment: false);

    /// <summary>Reads what <paramref name="last"/> has read. A writer is checked at its commit, so it gets the cheaper read.</summary>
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
