using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Shards.Tests.Transactions;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Logs with steps that a leader proposes by itself.</summary>
internal static class StepLogs
{
    /// <summary>An eviction removes only unchanged and unlocked records of a cache.</summary>
    public static void Evictions(Recorder log)
    {
        string[] plain = ["cache/a", "cache/kept/a", "cache/written", "cache/locked", "other"];
        log.Log(plain.Select(static key => Command.Put(B(key), B("1"))));
        log.Each($"RPUSH list {Batches.Long(3000)} {Batches.Long(3000)}");
        var keys = plain.Append("{redis:1}list").Select(static key => (ReadOnlyMemory<byte>)B(key));
        var eviction = new ShardLogEntry.Evict([.. keys.Select(key => (key, log.Machine.Get(key.ToArray()).Version))]);
        log.Step(eviction);

        Quota[] quotas = [new("cache/", 1, Evicts: true), new("cache/kept/", 1, Evicts: false), new("{redis:1}", 1, Evicts: true)];
        log.Step(new ShardLogEntry.SetQuotas(new QuotaTable(2, quotas)));
        log.Step(new ShardLogEntry.SetQuotas(new QuotaTable(1, [new Quota("other", 1, Evicts: true)])));
        log.Log(Command.Put(B("cache/written"), B("2")), StepWords.Prepare(1, StepWords.Count("cache/locked")));
        log.Step(eviction);
        log.Log(StepWords.Drop(1));
        log.Step(eviction);
        log.Log(log.Multi("EXISTS list", "DBSIZE"));
    }

    /// <summary>A slow script renews a lock while the time of its slot is held, and comes too late after the hold.</summary>
    public static void HeldSlots(Recorder log)
    {
        var slot = Slot.Of(log.Head.Prefix.Span);
        foreach (var delayMs in new[] { 50, 200, 1500 })
        {
            log.Each("SET lock mine PX 100");
            log.Step(new ShardLogEntry.Hold(slot, log.NowMs + 1000));
            var renewal = log.Script("PTTL lock", "PEXPIRE lock 100");
            log.NowMs += delayMs;
            log.Log();
            log.Log(renewal);
            log.Step(new ShardLogEntry.Hold(slot, UntilMs: 0));
            log.Each("PTTL lock", "GET lock");
        }
    }
}
