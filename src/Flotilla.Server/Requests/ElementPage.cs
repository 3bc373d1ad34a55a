using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Requests;

/// <summary>Sends a command to a Redis, a cluster or a backup. The reply has the shape of RESP2.</summary>
internal delegate Task<RespReply> RedisCall(ReadOnlyMemory<byte>[] command);

/// <summary>
/// One page of the elements of a Redis collection (list, set, sorted set, hash or stream), read with ordinary Redis commands. The cursor is
/// a rank for lists and sorted sets, an entry ID for streams, and the cursor of <c>SSCAN</c> or <c>HSCAN</c> for sets and hashes.
/// </summary>
/// <param name="Elements">
/// Each element as the arguments of the command that would add it: a list's item, a set's member, a hash's field name and value, a sorted
/// set's score and member, or a stream entry's ID and fields.
/// </param>
/// <param name="Cursor">Where the next page begins; null after the last.</param>
/// <param name="Error">The reply if it was an error.</param>
internal sealed record ElementPage(List<ReadOnlyMemory<byte>[]> Elements, string? Cursor, RespReply? Error = null)
{
    /// <summary>The cursor of the first page.</summary>
    public const string First = "0";

    /// <summary>The most elements to ask for.</summary>
    public const int MaxCount = 1000;

    /// <summary>Builds a command from its name, a key, and further arguments that are separated by spaces.</summary>
    public static ReadOnlyMemory<byte>[] Command(string name, ReadOnlyMemory<byte> key, string rest = "") =>
        [.. Words(name), key, .. Words(rest)];

    /// <summary>Arguments from a text with spaces.</summary>
    public static ReadOnlyMemory<byte>[] Words(string text) =>
        [.. text.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(Encoding.ASCII.GetBytes)];

    /// <summary>Parses a stream ID, <c>milliseconds-sequence</c>, into one number that sorts like the ID. Null if it is invalid.</summary>
    public static UInt128? IdOf(string text)
    {
        if (text.Split('-') is [var ms, var sequence] && NumberOf(ms) is { } upperHalf && NumberOf(sequence) is { } lowerHalf)
        {
            return new UInt128(upperHalf, lowerHalf);
        }

        return null;
    }

    /// <summary>The stream ID that follows another; null after the highest possible ID.</summary>
    public static string? IdAfter(string id)
    {
        if (IdOf(id) is not { } number || number == UInt128.MaxValue)
        {
            return null;
        }

        var next = number + 1;
        return $"{next >> 64}-{(ulong)next}";
    }

    /// <summary>Whether a text is a valid cursor for a collection of this type.</summary>
    public static bool IsCursor(RecordType type, string text) => type switch
    {
        RecordType.Stream => text is First || IdOf(text) is not null,
        RecordType.List or RecordType.SortedSet => NumberOf(text) < long.MaxValue - MaxCount,
        _ => NumberOf(text) is not null,
    };

    /// <summary>Reads about <c>count</c> elements, or fewer if they are too large for one reply.</summary>
    public static async Task<ElementPage> ReadAsync(RedisCall send, RecordType type, ReadOnlyMemory<byte> key, string cursor, int count)
    {
        // The rank after the page. It is used only for lists and sorted sets.
        var endRank = NumberOf(cursor) + (ulong)count;
        var reply = await send(type switch
        {
            RecordType.List => Command("LRANGE", key, $"{cursor} {endRank - 1}"),
            RecordType.SortedSet => Command("ZRANGE", key, $"{cursor} {endRank - 1} WITHSCORES"),
            RecordType.Stream => Command("XRANGE", key, $"{cursor} + COUNT {count}"),
            _ => Command(type == RecordType.Set ? "SSCAN" : "HSCAN", key, $"{cursor} COUNT {count}"),
        });
        if (reply.Kind == RespReplyKind.Error)
        {
            // The reply may have been too large, so try a smaller page. Only an error for a single element is final.
            return count > 1 ? await ReadAsync(send, type, key, cursor, Math.Max(1, count / 8)) : new([], null, reply);
        }

        // ZRANGE replies with each member followed by its score. XRANGE replies with entries, each an ID and an array of fields. SSCAN and
        // HSCAN reply with the next cursor and an array of the elements.
        var items = reply.Items;
        var elements = (type switch
        {
            RecordType.List => items.Chunk(1).Select(BytesOf),
            RecordType.SortedSet => items.Chunk(2).Select(static pair => new[] { ScoreOf(pair[1]), pair[0].Bytes }),
            RecordType.Stream => items.Select(static entry => BytesOf([entry.Items[0], .. entry.Items[1].Items])),
            _ => items[1].Items.Chunk(type == RecordType.Set ? 1 : 2).Select(BytesOf),
        }).ToList();
        var nextCursor = type switch
        {
            // After the last page of a scan, Redis returns the cursor of the first page.
            RecordType.Set or RecordType.Hash => items[0].Text is First ? null : items[0].Text,
            _ when elements.Count < count => null,
            RecordType.Stream => IdAfter(items[^1].Items[0].Text),
            _ => $"{endRank}",
        };
        return new(elements, nextCursor);
    }

    private static ulong? NumberOf(string text) =>
        ulong.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;

    private static ReadOnlyMemory<byte>[] BytesOf(RespReply[] strings) => Array.ConvertAll(strings, static reply => reply.Bytes);

    // Normalizes a score, so that equal scores have equal bytes. Releases of Redis print the same number with different digits, and only
    // some keep the sign of a zero.
    private static ReadOnlyMemory<byte> ScoreOf(RespReply reply)
    {
        var score = reply.Kind == RespReplyKind.Double ? reply.Double
            : double.Parse(reply.Text.Replace("inf", "Infinity", StringComparison.Ordinal), CultureInfo.InvariantCulture);
        return Encoding.ASCII.GetBytes(DoubleText.Of(score == 0 ? 0 : score));
    }
}
