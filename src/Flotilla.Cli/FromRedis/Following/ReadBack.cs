using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// The last step of the final check, which looks at both sides instead of trusting what was written. It uses new connections, as the
/// applications will, because an address may lead to another server by now. Its duration does not grow with the data.
/// </summary>
internal static class ReadBack
{
    private const int SampleKeys = 2000;

    // If the counts can't show that no key is missing, the sample takes their place.
    private const int SampleKeysWithoutCounts = 100_000;

    /// <summary>Compares the identities, the key counts and a sample. Call it when all changes are applied.</summary>
    /// <param name="session">The session.</param>
    /// <param name="target">Knows Flotilla's earlier states.</param>
    /// <param name="differences">The differences that are known so far. If there are any, no keys need to be read back.</param>
    public static async Task<CopyReport> RunAsync(SessionState session, TargetMonitor target, Findings differences)
    {
        var retries = session.Retries;
        using var client = new FlotillaClient(session.Options.Client.Options);
        using var source = await session.OpenSourceAsync();
        var state = await TargetState.ReadAsync(client, source, retries);
        target.Check(state);
        if (state.AsyncShard is { } asyncShard)
        {
            return session.Progress.Inconclusive(asyncShard);
        }

        var notCopied = new Findings();
        await source.CountAsync(notCopied);
        session.Notes.ReportTo(differences, notCopied);
        var evicting = state.ReportEvictions(target.AtStart, notCopied);
        if (differences.All.Count == 0)
        {
            var counts = new KeyCounts(source, client, retries)
            {
                RefusedIn = session.Notes.CountAbsent,
                MayHaveExpired = session.Notes.FirstExpiryMs <= retries.Time.UtcMs() + session.Options.ToleranceMs,
            };
            var countDifferences = new Findings();
            var result = evicting.Count > 0 ? CountResult.Unknown : await counts.CompareAsync(countDifferences);
            var sample = new Comparison(source, session.Options.ReaderOf(source), client, retries, session.Options.ToleranceMs);
            await sample.SampleAsync(
                result is CountResult.Equal or CountResult.Different ? SampleKeys : SampleKeysWithoutCounts,
                key => session.Notes.IsAbsent(key) || evicting.Exists(prefix => key.AsSpan().StartsWith(prefix)));
            retries.Say($"read back {Findings.ShowCount(sample.Compared)}{Describe(result)}");

            // The sample names keys, but only the counts cover all of them. A key that both have found must not count twice.
            differences = sample.Differences.Keys >= countDifferences.Keys ? sample.Differences : countDifferences;
        }

        var warnings = await MissingFeatures.FindWarningsAsync(source, hasEvictingQuota: state.Caches.Count > 0);
        return session.Progress.Conclusive(differences.All, notCopied.All, warnings);
    }

    private static string Describe(CountResult result) => result switch
    {
        CountResult.Unknown => ", but could not compare the key counts",
        CountResult.EqualWithoutTtl => ", and compared the counts of the keys without a TTL",
        _ => ", and compared the key counts",
    };
}
