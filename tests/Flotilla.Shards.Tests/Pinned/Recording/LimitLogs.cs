using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Logs whose commands are just within the limits, and just beyond.</summary>
internal static class LimitLogs
{
    private const int MiB = 1 << 20;

    public static void Values(Recorder log)
    {
        var half = new string('x', 60);
        log.Each($"SET {{t}}long {half}{half}");
        log.MaxValueBytes = 100;
        string[] lines =
        [
            "SETRANGE {t}a 99 x", "SETRANGE {t}a 100 x", "APPEND {t}a x", "SETRANGE {t}a 536870912 x", "SETRANGE {t}long 119 y",
            "APPEND {t}long y", "COPY {t}long {t}b", $"HSET {{t}}h a {half} b {half}", "INCRBYFLOAT {t}f 1e200",
            "HINCRBYFLOAT {t}h f 1e200", "SETBIT {t}a 799 1", "SETBIT {t}a 800 1", "BITFIELD {t}a SET u8 0 1 SET u8 793 1",
            "BITOP NOT {t}b {t}long", $"XADD {{t}}x * a {half} b {half}", $"RPUSH {{t}}l {half} {half}", $"ZADD {{t}}z 1 {half}",
            "SORT {t}l ALPHA GET {t}long STORE {t}m",
        ];
        foreach (var line in lines.Where(log.Knows))
        {
            log.InEveryForm(line);
        }

        // Strings that begin as a hash does.
        log.Each("HSET {t}small f v");
        var key = Harness.Words.B(log.HasScripts ? "{redis:1}{t}small" : "{t}small");
        var marked = string.Concat(log.Machine.Get(key).Value.ToArray().Select(static one => $"\\x{one:x2}"));
        log.InEveryForm($"SET {{t}}c \"{marked}\"", $"APPEND {{t}}c \"{marked}\"", $"MSET {{t}}d 1 {{t}}c \"{marked}\"");
        log.Log(Command.Put(key, log.Machine.Get(key).Value[..^1].ToArray()));
        log.InEveryForm("HGETALL {t}small", "HSET {t}small g v");
    }

    public static void Batches(Recorder log)
    {
        log.Each($"SETRANGE {{t}}big {MiB - 1} x");
        log.InEveryForm(Enumerable.Repeat("GET {t}big", 8));
        log.InEveryForm($"MGET {Repeated("{t}big", 8)}");
        log.Each($"MGET {Repeated("{t}big", 8)}");

        // Each of the eight replies has a frame of 12 bytes.
        foreach (var last in new[] { MiB - 97, MiB - 96 })
        {
            log.Log(log.Multi([.. Enumerable.Repeat("GET {t}big", 7), $"GETRANGE {{t}}big 0 {last}"]));
        }

        foreach (var count in new[] { 15, 16, 17 })
        {
            var keys = Enumerable.Range(0, count).Select(static number => $"{{t}}{number}").ToList();
            log.InEveryForm(keys.Select(static key => $"COPY {{t}}big {key} REPLACE"));
            log.Each($"DEL {string.Join(' ', keys)}");
        }

        if (log.HasScripts)
        {
            log.Log(log.Multi(Enumerable.Repeat("PEXPIRE {t}big 1000", 1025)));
            log.Log(log.Multi(Enumerable.Repeat("PEXPIRE {t}big 2000", 1026)));
            foreach (var bytes in Enumerable.Range(1, 30))
            {
                log.Head = log.Head with { ReplyBytes = bytes };
                log.InEveryForm("GETSET {t}short 0123456789");
            }
        }
    }

    /// <summary>With a text of 15 bytes, LCS takes one step more than the other text has bytes.</summary>
    public static void Steps(Recorder log)
    {
        const string tooMany = "LCS short over LEN";
        log.Each("SETRANGE short 14 x", $"SETRANGE over {MiB - 1} x", $"SETRANGE most {MiB - 2} x", $"SETRANGE rest {MiB - 5} x");
        log.InEveryForm(tooMany);
        log.Log(log.SubBatch("INCR n", "LCS short most LEN", "INCR n", "LCS short none", "INCR n"));
        log.Log(log.Multi(tooMany, tooMany, tooMany, "LCS short rest LEN", "INCR n"));
        log.Log(log.Multi(tooMany, tooMany, tooMany, "LCS short rest LEN", "LCS short none", "INCR n"));
        log.InEveryForm(Enumerable.Repeat(tooMany, 5));
        log.Each("SADD s a", "HSET h a b", "ZADD z 1 a", $"RPUSH l {Repeated("1", 5000)}", $"SADD long {new string('a', 20_000)}");
        log.InEveryForm("SRANDMEMBER s -2000000", "HRANDFIELD h -2000000", "ZRANDMEMBER z -2000000");
        log.Log(log.Multi($"SORT l {Repeated("GET w*", 14)} STORE sorted", "INCR n"));
        log.Log(log.Multi($"SSCAN long 0 MATCH *{new string('a', 2000)}b", "INCR n"));
    }

    public static void Collections(Recorder log)
    {
        log.Each($"SETRANGE w1 {MiB - 1000} x", $"RPUSH ones {Repeated("1", 17)}");
        log.Each("SORT ones GET w* STORE l");
        log.Each("SORT ones LIMIT 0 16 GET w* STORE l", "LPOS l none");
        log.Each(Enumerable.Repeat($"RPUSH l {new string('x', MiB)}", 4));
        log.Each("COPY l copy");
        log.InEveryForm("LPOP l 9");
        log.Each("LPOP l 9");
        log.InEveryForm("LRANGE l 0 -1", "LTRIM l 1 -1");
        log.Log(log.Multi(Enumerable.Range(0, 17).Select(static index => $"LSET l {index} short").Append("INCR n")));
        log.Each("LTRIM l 0 0");
        log.Log(Enumerable.Range(0, 40).Select(number => log.SubBatch($"COPY l copy{number}")));
        log.Each($"DEL l {string.Join(' ', Enumerable.Range(0, 40).Select(static number => $"copy{number}"))}");
        log.NowMs += 10;
        log.Each(Enumerable.Repeat($"XADD x * f {new string('x', 400_000)}", 4));
        log.InEveryForm("XREAD STREAMS x 0", "XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >");
        log.MaxValueBytes = 4 * MiB;
        log.InEveryForm($"RPUSH longest {new string('x', 4 * MiB)}");
    }

    public static void Databases(Recorder log)
    {
        log.Each($"MSET {{t}}before 0 {{t}}after 0 {string.Join(' ', Enumerable.Range(2, 9998).Select(static key => $"{key} v"))}");
        Try("DBSIZE");
        Try($"KEYS {new string('?', 400)}");
        log.Each("SET one more");
        Try("FLUSHDB");
        log.Log(log.Script("SCAN 0", "KEYS *", "INCR {t}after"));

        log.Head = log.Head with { Prefix = "{redis:large}"u8.ToArray() };
        log.Each(Enumerable.Range(0, 8).Select(static key => $"SETRANGE {key} {MiB - 1000} x"));
        Try("KEYS *");
        log.Each("SETRANGE more 8000 x");
        Try("FLUSHDB");

        void Try(string line)
        {
            log.Log(log.Multi("INCR {t}before", line, "INCR {t}after"));
            log.Log(log.Script("INCR {t}before", line, "INCR {t}after"));
        }
    }

    /// <summary>Entries that carry small limits: batches are postponed once the budget is spent, or refused as a whole.</summary>
    public static void Entries(Recorder log)
    {
        log.Each("SETRANGE big 9999 x", $"RPUSH l {Repeated("1", 300)}");
        var copies = Enumerable.Range(0, 6).Select(static number => $"COPY big copy{number} REPLACE").ToList();
        EntryLimits[] variants =
        [
            EntryLimits.Default with { BudgetBytes = 25_000 },
            EntryLimits.Default with { NamedBytes = 15_000 },
            EntryLimits.Default with { BatchBytes = 25_000 },
            EntryLimits.Default with { ReplyBytes = 15_000 },
            EntryLimits.Default with { CommandSteps = 100, BatchSteps = 400 },
            EntryLimits.Default with { CommandBytes = 500 },
            EntryLimits.Default with { RangeRecords = 3, RangeBytes = 15_000 },
        ];
        foreach (var limits in variants)
        {
            log.Limits = limits;
            log.Log(copies.Select(line => log.SubBatch(line)).Append(Command.Put(Harness.Words.B("plain"), default)));
            log.Log(log.Multi(copies));
            log.Log(log.Multi("INCR n", "GET big", "GET copy0"));
            log.Log(log.Multi("INCR n", "LPOS l none", "SORT l STORE sorted", "INCR n"));
            log.Log(log.Multi("INCR n", "KEYS *"));
        }
    }

    private static string Repeated(string words, int times) => string.Join(' ', Enumerable.Repeat(words, times));
}
