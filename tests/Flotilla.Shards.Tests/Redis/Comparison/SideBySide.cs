using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Redis;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>Gives each command to a real Redis and to <see cref="TwoReplicas"/>. What may differ is listed in the manual.</summary>
internal sealed class SideBySide : IDisposable
{
    /// <summary>Values are short, so that hashes change their form often.</summary>
    private const int ShortValueBytes = 3000;

    private readonly TcpClient _client = new() { NoDelay = true, ReceiveTimeout = 60_000 };
    private readonly BufferedStream _replies;
    private readonly Notifications _notifications;

    public SideBySide(int port, int protocol)
    {
        Busy = [new BusyReplica(Replicas.Warm, cacheBytes: long.MaxValue), new BusyReplica(Replicas.Warm, cacheBytes: 32 << 10)];
        Array.ForEach(Busy, busy => Replicas.Applied += busy.Apply);
        _client.Connect(IPAddress.Loopback, port);
        _replies = new BufferedStream(_client.GetStream());
        Theirs("HELLO", $"{protocol}");
        Theirs("FLUSHALL");
        Theirs("CONFIG", "SET", "notify-keyspace-events", Notifications.Setting);
        _notifications = new Notifications(port, Replicas);
        Replicas.Head = Replicas.Head with { IsResp2 = protocol == 2 };
    }

    public TwoReplicas Replicas { get; } = new();

    /// <summary>Two further replicas, with a warm and with a cold cache.</summary>
    public BusyReplica[] Busy { get; }

    /// <summary>Both replies with their notifications, without what may differ. Null if the command was not for both.</summary>
    public (string Theirs, string Ours)? Run(string[] tags, string[] words)
    {
        var (hasHugeNumber, isScan) = (words.Any(static word => word.Contains("922337", StringComparison.Ordinal)), tags.Contains("scan"));
        if ((isScan && words is [_, _, not ("0" or "abc"), ..]) || MayCapEntriesRead(words) || SortsEmptyNumber(words))
        {
            return null;
        }

        Replicas.NowMs++;
        Replicas.MaxValueBytes = words[0].StartsWith("PF", StringComparison.Ordinal) ? 16 << 10 : ShortValueBytes;
        var ours = isScan ? ScanAll(Ours, words) : Ours(words);
        if ((ours.Line.StartsWith("ERR string exceeds", StringComparison.Ordinal)
                && words[0] is "APPEND" or "SETRANGE" or "BITFIELD" or "BITOP")
            || (ours.Line.StartsWith("ERR a command may", StringComparison.Ordinal) && tags.Contains("pick") && hasHugeNumber))
        {
            return null;
        }

        (var theirs, ours) = isScan ? (ScanAll(Theirs, words), ours)
            : tags.Contains("multi") ? (InTransaction(words), ours)
            : tags.Contains("pick") && ours.Leaves.Any() ? (PickAlike(words, ours).Shape, ours.Shape)
            : tags.Contains("unordered") ? (Theirs(words).Sorted(WidthOf(words)), ours.Sorted(WidthOf(words)))
            : (StreamReplies.Comparable(words[0], Theirs(words)), StreamReplies.Comparable(words[0], ours));
        theirs = words[0] is ['Z', ..] or ['B', 'Z', ..] ? WithOurScores(theirs, ours, isScan) : theirs;
        if (tags.Contains("expires"))
        {
            LetFieldsExpire(words);
        }

        Theirs("PUBLISH", Notifications.End, "");
        var theirEvents = Comparable(words, _notifications.TakeTheirs());
        var ourEvents = Comparable(words, _notifications.TakeOurs());
        return ($"{WithoutStoredCount(theirs)} {theirEvents}", $"{WithoutStoredCount(ours)} {ourEvents}");
    }

    /// <summary>Commands that read all that Redis has, and then delete it.</summary>
    public IEnumerable<(string[] Tags, string[] Words)> ReadAndDeleteAll()
    {
        foreach (var key in Theirs("KEYS", "*").Sorted(1).Items.Select(static item => item.Text))
        {
            yield return Theirs("TYPE", key).Text switch
            {
                "list" => ([], ["LRANGE", key, "0", "-1"]),
                "set" => (["unordered"], ["SMEMBERS", key]),
                "zset" => ([], ["ZRANGE", key, "0", "-1", "WITHSCORES"]),
                "hash" => (["unordered"], ["HGETALL", key]),
                "stream" => ([], ["XRANGE", key, "-", "+"]),
                _ => ([], ["GET", key]),
            };
            yield return ([], ["DEL", key]);
        }
    }

    public void Dispose()
    {
        _notifications.Dispose();
        _replies.Dispose();
        _client.Dispose();
    }

    // Only Redis stores the result of PFCOUNT in the head of a HyperLogLog.
    private static Reply WithoutStoredCount(Reply reply) =>
        reply.Kind == '$' && reply.Text.StartsWith("HYLL", StringComparison.Ordinal) ? reply.With(reply.Text.Remove(8, 8)) : reply;

    // Redis does not pop here, but removes the members that we have popped. It may report each expired field on its own. It reports the
    // expiry of a hash's last field only if its background cycle finds that field before a read does.
    private static string Comparable(string[] words, List<string> events) => string.Join(", ", events
        .Where(one => !one.EndsWith(" popped", StringComparison.Ordinal))
        .Where((one, at) => !one.Contains(":hexpired ", StringComparison.Ordinal) || at == events.IndexOf(one))
        .Where(one => !one.Contains(":hexpired ", StringComparison.Ordinal)
            || !events.Contains(one.Replace(":hexpired ", ":del ", StringComparison.Ordinal), StringComparer.Ordinal))
        .Select(one => words[0] == "SPOP" ? one.Replace(":srem ", ":spop ", StringComparison.Ordinal) : one));

    private static int WidthOf(string[] words) => words[0] is "HGETALL" or "HSCAN" or "ZSCAN" ? 2 : 1;

    private static Reply ScanAll(Func<string[], Reply> send, string[] words)
    {
        var found = new List<Reply>();
        for (var page = send(words); ; page = send([.. words[..2], page.Items[0].Text, .. words[3..]]))
        {
            if (page.IsError)
            {
                return page;
            }

            found.AddRange(page.Items[1].Items);
            if (page.Items[0].Text == "0")
            {
                return new Reply('*', "", null, [.. found]).Sorted(WidthOf(words));
            }
        }
    }

    // Redis writes 17 digits in scans. Else it may miss the fewest. It keeps the sign of 0 only in large sorted sets.
    private static Reply WithOurScores(Reply theirs, Reply ours, bool isScan = false) =>
        theirs.Items.Length > 0 && theirs.Items.Length == ours.Items.Length
            ? theirs with { Items = [.. theirs.Items.Zip(ours.Items, (their, our) => WithOurScores(their, our, isScan))] }
        : theirs.Text != ours.Text && (isScan || theirs.Text is "-0" or "0" or { Length: > 16 })
            && theirs.Kind is '$' or ',' && double.TryParse(theirs.Text, CultureInfo.InvariantCulture, out var score)
            && double.TryParse(ours.Text, CultureInfo.InvariantCulture, out var same) && score == same
            ? theirs.With(ours.Text)
            : theirs;

    // Checks that Redis could have picked ours, and returns what it picks. It then loses the members that we have popped.
    private Reply PickAlike(string[] words, Reply ours)
    {
        var rows = ours.Leaves.Chunk(words.Length == 4 ? 2 : 1).ToList();
        var members = rows.ConvertAll(static row => row[0].Text);
        var values = Theirs([words[0][0] switch { 'S' => "SMISMEMBER", 'Z' => "ZMSCORE", _ => "HMGET" }, words[1], .. members]).Items;
        Assert.DoesNotContain(values, static value => $"{value}" is ":0" or "_" or "$-1");
        Assert.True(words.Length < 4 || rows.Zip(values).All(two => WithOurScores(two.Second, two.First[1]).Text == two.First[1].Text));
        Assert.Distinct(words is [_, _, ['-', ..], ..] ? [] : members, StringComparer.Ordinal);
        if (words[0] != "SPOP")
        {
            return Theirs(words);
        }

        Theirs("COPY", words[1], "popped");
        Theirs(["SREM", words[1], .. members]);
        var theirs = Theirs(["SPOP", "popped", .. words[2..]]);
        Theirs("DEL", "popped");
        return theirs;
    }

    // Unlike Redis 7.4 and Flotilla, Redis 8.8 lets no group of a stream have read more entries than were added.
    private bool MayCapEntriesRead(string[] words)
    {
        var at = Array.FindIndex(words, static word => word is "ENTRIESREAD" or "ENTRIESADDED");
        if (at < 0 || !long.TryParse(words.ElementAtOrDefault(at + 1), CultureInfo.InvariantCulture, out var count))
        {
            return false;
        }

        var info = Theirs("XINFO", "STREAM", words[0] == "XGROUP" ? words[2] : words[1]).Items;
        var added = info.Chunk(2).FirstOrDefault(static field => field[0].Text == "entries-added")?[1].Text ?? "0";
        var excess = count.CompareTo(long.Parse(added, CultureInfo.InvariantCulture));
        return words[at] == "ENTRIESREAD" ? excess > 0 : excess < 0;
    }

    // Unlike Redis 7.4 and Flotilla, Redis 8.8 does not read an empty element as 0.
    private bool SortsEmptyNumber(string[] words) => words is ["SORT" or "SORT_RO", var key, ..]
        && !words.Contains("ALPHA", StringComparer.OrdinalIgnoreCase)
        && Theirs("SORT_RO", key, "BY", "nosort").Leaves.Any(static element => element.Text.Length == 0);

    // The command has given some fields a TTL of one millisecond. Our replicas remove them unread, whereas Redis needs a read.
    private void LetFieldsExpire(string[] words)
    {
        Replicas.NowMs++;
        Replicas.Apply();
        var expiredAtMs = TheirTimeMs() + 2;
        SpinWait.SpinUntil(() => TheirTimeMs() >= expiredAtMs);
        Array.ForEach(words[2..], word => Theirs("HEXISTS", words[1], word));
    }

    private long TheirTimeMs()
    {
        var time = Array.ConvertAll(Theirs("TIME").Items, static part => long.Parse(part.Text, CultureInfo.InvariantCulture));
        return (time[0] * 1000) + (time[1] / 1000);
    }

    private Reply InTransaction(string[] words)
    {
        Theirs("MULTI");
        var (queued, replies) = (Theirs(words), Theirs("EXEC"));
        return queued.IsError ? queued : replies.Items[0];
    }

    private Reply Theirs(params string[] words)
    {
        var arguments = string.Concat(words.Select(static word => $"${word.Length}\r\n{word}\r\n"));
        _client.GetStream().Write(Encoding.Latin1.GetBytes($"*{words.Length}\r\n{arguments}"));
        return Reply.Read(_replies);
    }

    private Reply Ours(string[] words)
    {
        var arguments = Array.ConvertAll(words, static word => (ReadOnlyMemory<byte>)Encoding.Latin1.GetBytes(word));
        if (DataCommand.Find(arguments[0].Span) is { } command && !command.Accepts(words.Length))
        {
            return new Reply('-', DataErrors.WrongCount(command.Name), null, []);
        }

        using var bytes = new MemoryStream(Replicas.Run(arguments).ToArray());
        var reply = Reply.Read(bytes);
        Assert.Equal(bytes.Length, bytes.Position);
        return Replicas.Head.IsResp2 ? reply.AsResp2() : reply;
    }
}
