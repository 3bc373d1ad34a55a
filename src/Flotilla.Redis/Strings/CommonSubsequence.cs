namespace Flotilla.Redis.Strings;

/// <summary>LCS: the longest common subsequence of two strings, by the table of Wagner and Fischer.</summary>
internal static class CommonSubsequence
{
    /// <summary>The table cells per step. This limits a table to 4,096² cells, so a length fits into 16 bits.</summary>
    private const int CellsOfStep = 16;

    public static void Run(DataRun call)
    {
        if (!TryText(call, 1, out var a) || !TryText(call, 2, out var b) || ReadOptions(call) is not var (onlyLength, withIndexes, shown))
        {
            return;
        }

        call.Spend((a.Length + 1L) * (b.Length + 1) / CellsOfStep);
        var matches = MatchesOf(a.Span, b.Span);
        var length = matches.Sum(static match => match.Length);
        if (withIndexes)
        {
            call.Reply.Map(2);
            call.Reply.Bytes("matches"u8);
            Write(call.Reply, matches.FindAll(match => match.Length >= shown.Shortest), shown.WithLengths);
            call.Reply.Bytes("len"u8);
            call.Reply.Number(length);
        }
        else if (onlyLength)
        {
            call.Reply.Number(length);
        }
        else
        {
            matches.Reverse();
            call.Reply.Bytes([.. matches.SelectMany(match => a.Slice(match.InA, match.Length).ToArray())]);
        }
    }

    private static bool TryText(DataRun call, int at, out ReadOnlyMemory<byte> text)
    {
        text = call.Records.TryFind(call[at], out var record) ? record.Value : default;
        return RecordTypes.Of(text.Span) == RecordType.String || call.Fail("ERR The specified keys must contain string values");
    }

    private static (bool OnlyLength, bool WithIndexes, (long Shortest, bool WithLengths) Shown)? ReadOptions(DataRun call)
    {
        var (onlyLength, withIndexes, shortest, withLengths, isValid) = (false, false, 0L, false, true);
        for (var at = 3; isValid && at < call.Count; at++)
        {
            isValid = call.Option(at) switch
            {
                "LEN" => onlyLength = true,
                "IDX" => withIndexes = true,
                "WITHMATCHLEN" => withLengths = true,
                "MINMATCHLEN" when at + 1 < call.Count => call.TryInteger(call[++at], out shortest),
                _ => call.Fail(DataErrors.Syntax),
            };
        }

        return isValid && (!(onlyLength && withIndexes) || call.Fail("ERR If you want both the length and indexes, please just use IDX."))
            ? (onlyLength, withIndexes, (shortest, withLengths))
            : null;
    }

    // Returns the matches in reverse order.
    private static List<Match> MatchesOf(ReadOnlySpan<byte> a, ReadOnlySpan<byte> b)
    {
        var row = b.Length + 1;
        var lengths = new ushort[(a.Length + 1) * row];
        for (var i = 1; i <= a.Length; i++)
        {
            for (var (j, at) = (1, (i * row) + 1); j <= b.Length; j++, at++)
            {
                lengths[at] = a[i - 1] == b[j - 1] ? (ushort)(lengths[at - row - 1] + 1) : Math.Max(lengths[at - row], lengths[at - 1]);
            }
        }

        var matches = new List<Match>();
        for (var (i, j) = (a.Length, b.Length); i > 0 && j > 0;)
        {
            var end = i;
            while (i > 0 && j > 0 && a[i - 1] == b[j - 1])
            {
                (i, j) = (i - 1, j - 1);
            }

            if (i < end)
            {
                matches.Add(new Match(i, j, end - i));
            }
            else
            {
                (i, j) = lengths[((i - 1) * row) + j] > lengths[(i * row) + j - 1] ? (i - 1, j) : (i, j - 1);
            }
        }

        return matches;
    }

    private static void Write(ReplyWriter reply, List<Match> matches, bool withLengths)
    {
        reply.Array(matches.Count);
        foreach (var match in matches)
        {
            reply.Array(withLengths ? 3 : 2);
            foreach (var start in (ReadOnlySpan<int>)[match.InA, match.InB])
            {
                reply.Array(2);
                reply.Number(start);
                reply.Number(start + match.Length - 1);
            }

            if (withLengths)
            {
                reply.Number(match.Length);
            }
        }
    }

    private readonly record struct Match(int InA, int InB, int Length);
}
