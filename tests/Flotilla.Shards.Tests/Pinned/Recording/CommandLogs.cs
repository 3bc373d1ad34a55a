using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Shards.Tests.Redis.Comparison;
using Flotilla.Testing;

namespace Flotilla.Shards.Tests.Pinned.Recording;

/// <summary>Logs with all Redis commands, their options and their errors.</summary>
internal static class CommandLogs
{
    /// <summary>The commands of tests/redis/answers.</summary>
    public static void Answers(Recorder log)
    {
        foreach (var name in new[] { "strings.txt", "keys.txt", "hashes.txt" })
        {
            var lines = File.ReadLines(Path.Combine(WorkTree.Root, "tests", "redis", "answers", name));
            foreach (var some in lines.Where(static line => line is ['>', ' ', ..]).Select(static line => line[2..]).Chunk(4))
            {
                log.Log(some.Where(log.Knows).Select(line => log.Multi(line)));
            }
        }
    }

    public static void RandomSharded(Recorder log)
    {
        log.Head = log.Head with { Prefix = default };
        Random(log, seed: 2);
    }

    /// <summary>Commands from tests/redis/random: alone, in sub-batches, in transactions and in scripts, while keys expire.</summary>
    public static void Random(Recorder log, ulong seed)
    {
        var grammar = new CommandGrammar(seed);
        var random = new SplitMix64(~seed);
        for (var left = log.Head.Prefix.IsEmpty ? 1000 : 4000; left > 0; left--)
        {
            log.NowMs += random.Below(3);
            log.Head = log.Head with { IsResp2 = random.Chance(0.5) };
            log.Log(random.Below(100) switch
            {
                0 => log.SubBatch($"PEXPIRE {(log.Head.Prefix.IsEmpty ? "{t}hash1" : "zset1")} 20"),
                < 10 => log.SubBatch(Next(), Next(), Next()),
                < 20 => log.Multi(Next(), Next(), Next()),
                < 40 when log.HasScripts => log.Script(Next(), Next(), Next()),
                _ => log.SubBatch(Next()),
            });
        }

        string Next()
        {
            string line;
            do
            {
                line = string.Join(' ', grammar.Next().Words.Select(static word => word.Length == 0 ? "\"\"" : word));
            }
            while (!log.Knows(line));
            return log.Head.Prefix.IsEmpty ? InOneSlot(line) : line;
        }
    }

    /// <summary>The lines of rare.txt, and every command with a key of each type and with arguments that make no sense.</summary>
    public static void Rare(Recorder log)
    {
        var path = Path.Combine(WorkTree.Root, "tests", "Flotilla.Shards.Tests", "Pinned", "Recording", "rare.txt");
        var lines = File.ReadLines(path).Where(static line => line is not ("" or ['#', ..])).SelectMany(static line => line.Split("; "));
        foreach (var isScript in new[] { false, true })
        {
            foreach (var line in lines.Where(line => isScript || log.Knows(line)))
            {
                log.NowMs += 7;
                log.Log(isScript ? log.Script(line) : log.Multi(line));
            }

            log.Log(log.Multi("FLUSHDB"));
            log.Head = log.Head with { IsResp2 = true };
        }

        string[] makers = ["EXISTS 1", "SET 1 1", "HSET 1 1 1", "RPUSH 1 1", "SADD 1 1", "ZADD 1 1 1", "XADD 1 1 1 1"];
        string[] oddWords = ["x", "0", "-1", "-9223372036854775808", "9223372036854775807"];
        foreach (var row in DataCommand.All.Where(static row => !row.IsScript))
        {
            var least = Math.Abs(row.Arity) - 1;
            var plain = row.Name + string.Concat(Enumerable.Repeat(" 1", least));
            var odd = oddWords.SelectMany(word => new[] { $"{plain} {word}", $"{plain[..^2]} {word}" }).Where(log.Knows);
            foreach (var maker in makers)
            {
                log.Head = log.Head with { IsResp2 = !log.Head.IsResp2 };
                log.Log(log.Multi(["DEL 1", maker, .. odd, plain]));
            }

            log.Log(log.Script(makers.SelectMany(maker => new[] { "DEL 1", maker, plain })));
        }
    }

    /// <summary>Trees of three levels grow, are searched, shrink, expire and are collected.</summary>
    public static void Pages(Recorder log)
    {
        var padding = Batches.Long(60);
        foreach (var numbers in Enumerable.Range(0, 1500).Chunk(250))
        {
            var members = string.Join(' ', numbers.Select(number => $"{padding}{number * 7 % 1500}"));
            var pairs = string.Join(' ', numbers.Select(number => $"{number} {padding}{number * 7 % 1500}"));
            log.Each($"LPUSH l {members}", $"RPUSH l {members}", $"SADD s {members}", $"ZADD z {pairs}", $"HSET h {pairs}");
            log.Log(log.Multi(numbers.Select(number => $"XADD x * {number} {padding}")));
        }

        string[] keys = ["l", "s", "z", "h", "x"];
        log.Each(keys.SelectMany(static key => new[] { $"OBJECT ENCODING {key}", $"MEMORY USAGE {key}", $"COPY {key} {key}2" }));
        log.Each("XGROUP CREATE x g 0", "SSCAN s 0", "HSCAN h 0 COUNT 100 NOVALUES", "ZSCAN z 4611686018427387904 MATCH *7");
        log.InEveryForm("SRANDMEMBER s 3", "SPOP s 200", "HRANDFIELD h -5", "SPOP s", "ZRANDMEMBER z 900", "SPOP s 2");
        log.InEveryForm("XREADGROUP GROUP g c COUNT 300 STREAMS x >", "XTRIM x MAXLEN ~ 950 LIMIT 250", "XAUTOCLAIM x g d 0 -");
        log.InEveryForm("LTRIM l 200 -300", "ZREMRANGEBYRANK z 100 500", $"LINSERT l BEFORE {padding}7 {Batches.Long(3000)}");
        log.Each($"HDEL h {string.Join(' ', Enumerable.Range(2, 1500))}", "HGETALL h", "RENAME l2 s2", "SET z2 text", "UNLINK h2");
        log.Each(keys.Select(static key => $"PEXPIRE {key} 2"));
        log.Log(log.Multi(Enumerable.Range(0, 1100).Select(static number => $"PSETEX {number} 2 v")));
        for (var left = 8; left > 0; left--)
        {
            log.NowMs++;
            log.Log(log.Multi("RPUSH l again", "EXISTS s z h x 999", "DBSIZE"));
        }
    }

    /// <summary>Scans, reads of streams and approximate trims, whose results depend on a count or on the size of entries.</summary>
    public static void Counts(Recorder log)
    {
        log.Each($"HSET h {string.Join(' ', Enumerable.Range(0, 600).Select(static field => $"f{field} v"))}");
        log.InEveryForm("HSCAN h 0", "HSCAN h 0 COUNT 3", "HSCAN h 0 COUNT 200 MATCH f1*");
        log.Each(Enumerable.Repeat($"XADD large * f {Batches.Long(300_000)}", 8));
        log.Log(log.Multi(Enumerable.Repeat("XADD small * f v", 350)));
        log.InEveryForm("XREAD COUNT 7 STREAMS large 0", "XREAD STREAMS large 0", "XREAD COUNT 2 STREAMS small large 0 0");
        log.InEveryForm("XTRIM large MAXLEN ~ 5", "XTRIM small MAXLEN ~ 120", "XADD large MAXLEN ~ 2 * f v", "XLEN large", "XLEN small");
    }

    /// <summary>HyperLogLogs grow from the sparse encoding into the dense one, and are merged.</summary>
    public static void HyperLogLogs(Recorder log)
    {
        foreach (var elements in Enumerable.Range(0, 6000).Chunk(500))
        {
            log.Each($"PFADD large {string.Join(' ', elements)}", "PFCOUNT large", "STRLEN large");
        }

        log.InEveryForm("PFADD small a b c", "PFCOUNT small large", "PFMERGE both small large", "GET both");
        log.InEveryForm("PFMERGE copy small", "GET copy");
        log.InEveryForm("SETRANGE copy 16 broken", "PFCOUNT copy", "PFADD copy d", "PFMERGE both copy");
    }

    private static string InOneSlot(string line)
    {
        var arguments = RecordedLine.ArgumentsOf(line);
        var keys = DataCommand.Find(arguments[0].Span)!.KeysAmong(arguments);
        return string.Join(' ', line.Split(' ').Select((word, at) => keys.Contains(at) ? "{t}" + word : word));
    }
}
