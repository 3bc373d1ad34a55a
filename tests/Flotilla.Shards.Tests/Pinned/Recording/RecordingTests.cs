using Flotilla.Primitives;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Records the logs of a release. It runs only on request (docs/internals/format-levels.md).</summary>
public sealed class RecordingTests
{
    private static readonly (string Name, Action<Recorder> Record)[] Logs =
    [
        ("plain", RequestLogs.Plain),
        ("sessions", RequestLogs.Sessions),
        ("transactions", RequestLogs.Transactions),
        ("scripts", RequestLogs.Scripts),
        ("answers", CommandLogs.Answers),
        ("random", static log => CommandLogs.Random(log, seed: 1)),
        ("random-sharded", CommandLogs.RandomSharded),
        ("rare", CommandLogs.Rare),
        ("pages", CommandLogs.Pages),
        ("limits-of-values", LimitLogs.Values),
        ("limits-of-batches", LimitLogs.Batches),
        ("limits-of-steps", LimitLogs.Steps),
        ("limits-of-collections", LimitLogs.Collections),
        ("limits-of-databases", LimitLogs.Databases),
        ("limits-of-entries", LimitLogs.Entries),
        ("counts", CommandLogs.Counts),
        ("hyperloglogs", CommandLogs.HyperLogLogs),
        ("merged-writes", RequestLogs.MergedWrites),
        ("evictions", StepLogs.Evictions),
        ("held-slots", StepLogs.HeldSlots),
        ("messages", RequestLogs.Messages),
        ("batch-flags", RequestLogs.BatchFlags),
        ("offsets", StepLogs.Offsets),
        ("renewals", StepLogs.Renewals),
    ];

    [Fact(Explicit = true)]
    public void Record_the_logs_that_a_level_lacks()
    {
        const int level = FormatLevel.Newest;
        foreach (var log in Logs.Where(static log => !File.Exists(PinnedLog.PathOf(level, log.Name))))
        {
            var recorder = new Recorder(level);
            log.Record(recorder);
            PinnedLog.Write(level, log.Name, recorder.Entries);
        }
    }
}
