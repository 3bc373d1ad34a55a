using System.Globalization;
using System.Text;
using Flotilla.Redis;
using Flotilla.Testing;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>The commands in tests/redis/answers, with the replies that Redis gave.</summary>
public sealed class RecordedAnswersTests
{
    private const long FarSeconds = 4_000_000_000; // Recordings show longer times than a tenth of this as that.

    // Sums of INCRBYFLOAT: Redis shows the errors of binary fractions, reads hexadecimal digits, and goes beyond 1e308.
    private static readonly string[] OtherSums =
    [
        "< \"5010.10000000000000009\"", "< \"5001.70000000000000018\"", "< \"26.00000000000000001\"", "< \"17.5\"",
        "< \"10000000000000000000281",
    ];

    [Fact]
    public void Replies_are_those_of_Redis()
    {
        var folder = Path.Combine(WorkTree.Root, "tests", "redis", "answers");
        if (!Directory.Exists(folder))
        {
            return;
        }

        var (count, different) = (0, new List<string>());
        foreach (var path in Directory.GetFiles(folder, "*.txt").Order(StringComparer.Ordinal))
        {
            foreach (var group in File.ReadAllText(path).Split("# group ").Skip(1))
            {
                var lines = group.Split('\n')[1..];
                if (lines.All(IsKnown))
                {
                    count += Compare(lines, different);
                }
            }
        }

        Assert.True(count > 3000, $"Only {count} commands were found.");
        different.RemoveAll(static line => OtherSums.Any(sum => line.Contains(sum, StringComparison.Ordinal)));
        Assert.True(different.Count == 0, string.Join('\n', different));
    }

    private static bool IsKnown(string line) =>
        line is "> HELLO 3" or "" or ['<', ..]
        || (line.StartsWith("> ", StringComparison.Ordinal)
            && DataCommand.Find(Encoding.Latin1.GetBytes(line.Split(' ')[1])) is { IsOfDatabase: false });

    private static int Compare(string[] lines, List<string> different)
    {
        // As in the log of an earlier release, which like Redis 7.0 has no HSCAN … NOVALUES.
        var (records, count, isResp3) = (new PlainRecords { HasCollections = false }, 0, false);
        for (var at = 0; at + 1 < lines.Length; at++)
        {
            if (lines[at] == "> HELLO 3")
            {
                isResp3 = true;
            }
            else if (lines[at].StartsWith("> ", StringComparison.Ordinal))
            {
                count++;
                var arguments = RecordedLine.ArgumentsOf(lines[at][2..]);
                var reply = Settled(lines[at].Split(' ')[1], RecordedLine.Shown(records.Run(arguments).Span, isResp3), records.NowMs);
                if ("< " + reply != lines[at + 1])
                {
                    different.Add($"{lines[at]} {lines[at + 1]} not {reply}");
                }
            }
        }

        return count;
    }

    // As tests/redis/compare.py settles times.
    private static string Settled(string name, string reply, long nowMs)
    {
        var unit = name[0] == 'P' ? 1000 : 1;
        if (!long.TryParse(reply.AsSpan(1), NumberStyles.None, CultureInfo.InvariantCulture, out var time) || reply[0] != ':')
        {
            return reply;
        }

        return name switch
        {
            "TTL" or "PTTL" => $":{Math.Min(time, FarSeconds / 10 * unit)}",
            "EXPIRETIME" or "PEXPIRETIME" when time < FarSeconds * unit => $":{time - (nowMs / 1000 * unit)}",
            _ => reply,
        };
    }
}
