namespace Flotilla.Redis.Strings;

/// <summary>LCS: the longest common subsequence of two strings, by the table of Wagner and Fischer.</summary>
internal static class CommonSubsequence
{
    /// <summary>The table cells per step. This limits a table to 4,096² cells, so a length fits into 16 bits.</summary>
    private const int CellsOfStep = 16;

    public static void Run(DataRun call)
    {
        if (!TryText(call, 1, out var a) || !TryText(call, 2, out var b) || ReadOptions(call) is not { } options)
        {
            return;
        }

        call.Spend((a.Length + 1L) * (b.Length + 1) / CellsOfStep);
        var matches = MatchesOf(a.Span, b.Span);
        var length = matches.Sum(static match => match.Length);
        if (options.WithIndexes)
        {
            call.Reply.Map(2);
            call.Reply.Bytes("matches"u8);
            Write(call.Reply, matches.FindAll(match => match.Length >= options.MinMatchLength), options.WithLengths);
            call.Reply.Bytes("len"u8);
            call.Reply.Number(length);
        }
        else if (options.OnlyLength)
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

    /// <summary>Parses <c>[LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]</c>. Returns null after writing an error.</summary>
    private static Options? ReadOptions(DataRun call)
    {
        var options = default(Options);
        var isValid = true;
        for (var at = 3; isValid && at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "LEN":
                    options.OnlyLength = true;
                    break;
                case "IDX":
                    options.WithIndexes = true;
                    break;
                case "WITHMATCHLEN":
                    options.WithLengths = true;
                    break;
                case "MINMATCHLEN" when at + 1 < call.Count:
                    isValid = call.TryInteger(call[++at], out options.MinMatchLength);
                    break;
                default:
                    isValid = call.Fail(DataErrors.Syntax);
                    break;
            }
        }

        if (isValid && options.OnlyLength && options.WithIndexes)
        {
            isValid = call.Fail("ERR If you want both the length and indexes, please just use IDX.");
        }

        return isValid ? options : null;
    }

    /// <summary>
    /// Fills the dynamic programming table, whose cell (i, j) has the LCS length of the first i bytes of <c>a</c> and the first j of
    /// <c>b</c>. Then walks back from the last cell, and returns the runs of matching bytes, the last run first.
    /// </summary>
    private static List<Match> MatchesOf(ReadOnlySpan<byte> a, ReadOnlySpan<byte> b)
    {
        var rowLength = b.Length + 1;
        var lengths = new ushort[(a.Length + 1) * rowLength];
        for (var i = 1; i <= a.Length; i++)
        {
            for (var j = 1; j <= b.Length; j++)
            {
                var at = (i * rowLength) + j;
                var above = at - rowLength;
                lengths[at] = a[i - 1] == b[j - 1] ? (ushort)(lengths[above - 1] + 1) : Math.Max(lengths[above], lengths[at - 1]);
            }
        }

        // Walk back from the last cell. A run of equal bytes is a match; otherwise step to the neighbour with the longer subsequence.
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
                var lengthAbove = lengths[((i - 1) * rowLength) + j];
                var lengthToLeft = lengths[(i * rowLength) + j - 1];
                (i, j) = lengthAbove > lengthToLeft ? (i - 1, j) : (i, j - 1);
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

    private record struct Options
    {
        public bool OnlyLength;
        public bool WithIndexes;
        public bool WithLengths;
        public long MinMatchLength;
    }
}
