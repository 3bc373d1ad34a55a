using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Transactions.StepWords;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Logs with plain writes, duplicates, steps of transactions, and scripts that meet other writes.</summary>
internal static class RequestLogs
{
    public static void Plain(Recorder log)
    {
        var history = new History(seed: 1);
        while (log.Entries.Count < 500)
        {
            var entry = history.Next(log.Machine.LastApplied, log.Machine);
            log.NowMs = history.StampMs;
            history.Applied(log.Log(entry.Kind == EntryKind.Command ? PinnedLog.CommandsOf(entry.Payload) : []));
        }

        // Plain writes meet the types of Redis.
        log.Head = log.Head with { Prefix = default };
        var key = B("typed");
        Command[] writes =
        [
            Command.Put(key, B("v")), Command.Put(key, B("v")) with { KeepsExpiry = true }, Command.PutIfAbsent(key, B("v")),
            Command.Delete(key), Command.Increment(key, long.MaxValue), Command.Increment(key, 1, 5), Command.Expire(key, 0),
            Command.Expire(key, 1), Command.Atomic([Command.Delete(key), Command.Increment(key, 1)]),
        ];
        foreach (var maker in new[] { "SET typed 1", "HSET typed f v", $"RPUSH typed {Batches.Long(2000)} {Batches.Long(2000)}" })
        {
            foreach (var write in writes)
            {
                log.NowMs += 2;
                log.Log(log.SubBatch("DEL typed", maker, "PEXPIRE typed 50"), write);
            }
        }
    }

    public static void Sessions(Recorder log)
    {
        var session = SessionId.Of(log.Log(Opening(SessionTerms.Default with { MaxResults = 1000 }))[0]);
        log.Each("SETRANGE {t}long 20000 x", "SETRANGE {t}big 1000000 x");
        List<Command> batches =
        [
            log.SubBatch("INCR {t}n", "GET {t}n"), log.SubBatch("GET {t}long", "INCR {t}n", "GET {t}long"), log.Multi("GET {t}long"),
            log.Multi("INCR {t}n", "GET {t}long", "HGET {t}n f"), Batches.Batch("SETRANGE k 20000 x", "GET k", "STRLEN k"),
        ];
        if (log.HasScripts)
        {
            batches.Add(log.Script("INCR {t}scripted"));

            // Their stored replies fill the session.
            batches.AddRange(Enumerable.Repeat(log.Multi([.. Enumerable.Repeat("GET {t}big", 7), "INCR {t}n"]), 2));
            batches.Add(log.SubBatch(["INCR {t}n", .. Enumerable.Repeat("GET {t}big", 7), "INCR {t}n"]));
        }

        var sequence = 0UL;
        foreach (var batch in batches)
        {
            log.Log(batch.In(session, ++sequence));
            log.Log(batch.In(session, sequence, isRetry: true));
        }

        log.Log(batches[^1].In(session, ++sequence, mark: sequence), batches[0].In(session, 1));
        log.Log(Command.CloseSession(session), batches[0].In(session, ++sequence));
        log.Log(Batches.Batch("INCR n").Under("once"), Batches.Batch("INCR n").Under("once"), Batches.Batch("DECR n").Under("once"));
        var watching = Batches.Guarded([("n", log.Machine.Get(B("n")).Version), ("{n}missing", default)], "INCR n");
        log.Log(watching, watching, RedisBatch.Of([Batches.ArgumentsOf("INCR n")], [], log.Head with { Form = BatchForm.Aborted }));
    }

    public static void Transactions(Recorder log)
    {
        log.Head = log.Head with { Prefix = default };
        var session = SessionId.Of(log.Log(Opening())[0]);
        log.Each("SETRANGE big 1048575 x");
        Command[] shares =
        [
            Count("t", "b"), Count("t", "big"), Command.Atomic([Command.Delete(B("t")), Command.Check(B("b"), default)]),
            log.Multi("INCR t", "LPUSH b wrong", "SADD s 1 2 3 4 5", "SPOP s", "XADD x * f v"),
            log.Multi($"RPUSH l {string.Join(' ', Enumerable.Range(0, 1000))}", "PEXPIRE l 7", "GET t"),
            log.Multi("INCR t", "APPEND big x", "LCS big big", "INCR b"),
            log.Multi(["INCR t", .. Enumerable.Repeat("GET big", 8)]),
            log.Multi(Enumerable.Range(0, 18).Select(static number => $"COPY big {{big}}{number}")),
        ];
        var attempt = 0U;
        foreach (var share in shares)
        {
            var script = log.Script("GET t", "INCR {t}other");
            var prepared = log.Log(Prepare(++attempt, share))[0];
            log.NowMs += 10;
            log.Log(script, Command.Put(B("t"), B("1")), log.SubBatch("SORT {t}l BY {t}* STORE {t}m"), Prepare(attempt, share));
            log.Log(Commit(attempt, prepared), Commit(attempt, prepared));
            log.Log(Prepare(++attempt, share), Drop(attempt), Abort(attempt), Decide(attempt, share), Forget(attempt, default));
            var decide = Decide(++attempt, share).In(session, attempt);
            var recall = (TransactionStep.Of(decide) with { Kind = StepKind.Recall }).ToCommand().In(session, attempt);
            log.Log(decide, decide, recall, Abort(attempt), Forget(attempt, There), Decide(attempt, share));
        }

        var check = TransactionStep.Of(Prepare(++attempt, Command.Atomic([Command.Check(B("t"), default)])));
        log.Log((check with { Kind = StepKind.Pin }).ToCommand(), Count("t"), Drop(attempt), Count("t"));
        log.Log(Decide(++attempt, Count("t")).Under("once"), Decide(++attempt, Count("t")).Under("once"));
    }

    /// <summary>A transaction that carries the values of earlier MSETs commits, and another one is dropped.</summary>
    public static void MergedWrites(Recorder log)
    {
        log.Head = log.Head with { Prefix = default };
        ReadOnlyMemory<byte>[] earlier = [B("1"), B("2"), B("3"), B("4")];
        var prepared = log.Log(Merged(Prepare(1, log.Multi("MSET a 5 b 6"))))[0];
        log.Log(Commit(1, prepared), log.Multi("GET a"));
        log.Log(Merged(Prepare(2, log.Multi("MSET a 7 b 8"))), Drop(2), log.Multi("GET a"));
        log.Log(Merged(Decide(3, log.Multi("MSET a 9 b 10"))), log.Multi("GET b"));

        Command Merged(Command step) => (TransactionStep.Of(step) with { Overwritten = earlier }).ToCommand();
    }

    /// <summary>Transactions and scripts carry pub/sub messages, and the keyspace notifications of a RENAME between shards.</summary>
    public static void Messages(Recorder log)
    {
        log.Head = log.Head with { Prefix = default };
        const string Publish = $"{DataCommands.PublishName} channel message";
        log.Log(log.Multi("INCR {t}n", Publish, "INCR {t}n"), log.Script("INCR {t}n", "PUBLISH channel message", "SPUBLISH {t} message"));
        var prepared = log.Log(Prepare(1, log.Multi("SET a 1", $"{DataCommands.AnnounceName} rename_to a")))[0];
        log.Log(Commit(1, prepared), log.Multi("GET a"));
        var decide = TransactionStep.Of(Decide(2, log.Multi("DEL a", Publish))) with { PublishesAtAnchor = true };
        log.Log(decide.ToCommand(), log.Multi("GET a"));
    }

    /// <summary>Batches of one entry pick independently at random, a script reports its keys, and a client has set NO-TOUCH.</summary>
    public static void BatchFlags(Recorder log)
    {
        log.Each($"SADD s {string.Join(' ', Enumerable.Range(0, 100))}");
        log.Log(log.Multi("SRANDMEMBER s 5"), log.Multi("SRANDMEMBER s 5"), log.Script("SPOP s"), log.Script("SPOP s"));
        log.Head = log.Head with { IsNoTouch = true };
        log.InEveryForm("SCARD s", "TOUCH s");
        log.Head = log.Head with { ReportsKeys = true };
        log.Log(log.Script("SCARD s", "SET other 1"));
    }

    public static void Scripts(Recorder log)
    {
        var stored = new ScriptEngine().Compile("return 1"u8, out _)!;
        log.Log(StoredScripts.Write(stored, isLoaded: true, "first"), StoredScripts.Write(stored, isLoaded: false, "second"));
        log.Log(StoredScripts.Flush());
        log.Each("EVAL return 0", "EVAL_RO return 0", $"EVALSHA {stored.Sha} 0", $"EVALSHA_RO {stored.Sha} 0");
        string[] scripts =
        [
            "return redis.call('INCR', 'n')", "redis.call('INCR', 'n') return redis.call('LPOP', 'n')", "no Lua",
            "redis.call('PUBLISH', 'channel', 'message') return redis.call('SET', 'time', redis.call('TIME')[1] .. math.random(100))",
            "redis.call('INCR', 'n') for i = 0, 10000 do redis.pcall('PUBLISH', 'channel', i) end",
            "redis.call('INCR', 'n') return redis.pcall('SPUBLISH', 'channel', 'message')",
            "redis.call('SADD', 's', 1, 2, 3, 4, 5, 6) return {redis.call('SRANDMEMBER', 's'), redis.call('SPOP', 's')}",
        ];
        foreach (var script in scripts)
        {
            string[] lines = ["INCR before", "SRANDMEMBER s", $"EVAL \"{script}\" 0", "INCR after"];
            log.Log(log.Traced(log.SubBatch(lines)));
            log.Log(log.Traced(log.Multi(lines)));

            // Another write comes between the leader's run and the trace.
            log.Log(log.SubBatch("INCR n"), log.Traced(log.SubBatch(lines)), log.Traced(log.Multi(lines)));
            log.Log(log.SubBatch(lines), log.Multi(lines));
        }

        // A trace with a guard has only the commands that have changed something.
        log.Log(log.Script("SADD from a b", "SMOVE from to a", "SMEMBERS to", "FLUSHDB"));

        foreach (var delayMs in new[] { 0, 9, 10 })
        {
            log.Each("SET lock mine PX 10");
            var late = log.Script("PTTL lock", "PEXPIRE lock 100", "XADD x * f v", "SET brief v PX 5", "GET brief");
            log.NowMs += delayMs;
            log.Log(late, log.SubBatch("PTTL lock", "GET brief"));
        }
    }
}
