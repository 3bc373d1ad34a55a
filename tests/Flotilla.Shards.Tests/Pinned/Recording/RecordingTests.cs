using Flotilla.Primitives;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Records the logs of a release. It runs only on request (docs/internals/format-levels.md).</summary>
public sealed class RecordingTests
{
    private static readonly (string Name, int Level, Action<Recorder> Record)[] Logs =
    [
        ("plain", FormatLevel.First, RequestLogs.Plain),
        ("sessions", FormatLevel.RedisCommands, RequestLogs.Sessions),
        ("transactions", FormatLevel.Transactions, RequestLogs.Transactions),
        ("scripts", FormatLevel.Collections, RequestLogs.Scripts),
        ("answers", FormatLevel.RedisCommands, CommandLogs.Answers),
        ("random", FormatLevel.Collections, static log => CommandLogs.Random(log, seed: 1)),
        ("random-sharded", FormatLevel.RedisCommands, CommandLogs.RandomSharded),
        ("rare", FormatLevel.Collections, CommandLogs.Rare),
        ("pages", FormatLevel.Collections, CommandLogs.Pages),
        ("limits-of-values", FormatLevel.RedisCommands, LimitLogs.Values),
        ("limits-of-batches", FormatLevel.RedisCommands, LimitLogs.Batches),
        ("limits-of-steps", FormatLevel.Collections, LimitLogs.Steps),
        ("limits-of-collections", FormatLevel.Collections, LimitLogs.Collections),
        ("limits-of-databases", FormatLevel.RedisDatabases, LimitLogs.Databases),
        ("limits-of-entries", FormatLevel.EntryLimits, LimitLogs.Entries),
        ("counts", FormatLevel.RedisCounts, CommandLogs.Counts),
        ("hyperloglogs", FormatLevel.HyperLogLogs, CommandLogs.HyperLogLogs),
        ("merged-writes", FormatLevel.MergedWrites, RequestLogs.MergedWrites),
        ("evictions", FormatLevel.Quotas, StepLogs.Evictions),
        ("held-slots", FormatLevel.ScriptGuards, StepLogs.HeldSlots),
        ("messages", FormatLevel.LoggedMessages, RequestLogs.Messages),
        ("batch-flags", FormatLevel.BatchSeeds, RequestLogs.BatchFlags),
        ("offsets", FormatLevel.AgreedTime, StepLogs.Offsets),
        ("renewals", FormatLevel.AgreedTime, StepLogs.Renewals),
    ];

    [Fact(Explicit = true)]
    public void Record_the_logs_that_a_level_lacks()
    {
        var level = int.Parse(Environment.GetEnvironmentVariable("FLOTILLA_PIN_LEVEL") ?? $"{FormatLevel.Newest}");
        foreach (var log in Logs.Where(log => log.Level <= level && !File.Exists(PinnedLog.PathOf(level, log.Name))))
        {
            var recorder = new Recorder(level);
            log.Record(recorder);
            PinnedLog.Write(level, log.Name, recorder.Entries);
        }
    }
}
