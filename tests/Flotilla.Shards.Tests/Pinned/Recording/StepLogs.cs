using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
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

    /// <summary>A step of the clocks changes the wall time of expiries, and not how long records live.</summary>
    public static void Offsets(Recorder log)
    {
        foreach (var offsetMs in new[] { 3_600_000, -3_600_000, 0 })
        {
            log.Each("SET relative 1 PX 100", $"SET absolute 1 PXAT {log.NowMs + 100}");
            log.Step(new ShardLogEntry.SetOffset(offsetMs));
            log.InEveryForm("PTTL relative", "PEXPIRETIME absolute", $"PEXPIREAT relative {log.NowMs + 50}", "XADD x * f v");
            log.NowMs += 100;
            log.Log(log.Multi("EXISTS relative absolute"));
        }
    }

    /// <summary>Renewals, and a move of a slot away and back, decide the versions of later writes.</summary>
    public static void Renewals(Recorder log)
    {
        var put = Command.Put(B("key"), B("1"));
        foreach (var renew in new ShardLogEntry.Renew[] { new(0, 1), new(0, 1), new(2_000_000_000, 2) })
        {
            log.Log(put);
            log.Step(renew);
        }

        log.Log(put);
        var slots = log.Machine.Ownership.Slots.Only(SlotSet.Of([Slot.Of(put.Key.Span)]));
        var there = StepWords.There;
        log.Step(new ShardLogEntry.Begin(StepWords.Here.Group, there.Shard, there.Group, slots));
        var move = log.Machine.LastApplied;
        log.Step(new ShardLogEntry.Freeze(move));
        log.Log(put);
        log.Step(new ShardLogEntry.Cede(move));
        log.Log(put);
        log.Step(new ShardLogEntry.Purge(Walk: 1, From: default, To: default));

        var back = new MoveId(there.Group, new LogIndex(5));
        var attempt = new MoveAttempt(new Term(1), 1);
        log.Step(new ShardLogEntry.Receive(back, attempt, there.Shard, slots.Next(), [slots.Slots]));
        log.Step(new ShardLogEntry.Prepare(back, attempt));
        log.Step(new ShardLogEntry.Accept(back, attempt, Chunks: 0, ItemDigest.OfMove(slots.Next(), [0], 0, log.NowMs), log.NowMs));
        Assert.Equal(3U, log.Log(put)[0].Version.SlotEpoch);
    }
}
