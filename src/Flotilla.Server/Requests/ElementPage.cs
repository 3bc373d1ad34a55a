using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Requests;

/// <summary>Sends a command to a Redis, a cluster or a backup. The reply has the shape of RESP2.</summary>
internal delegate Task<RespReply> RedisCall(ReadOnlyMemory<byte>[] command);

/// <summary>Some elements of a collection, as Redis commands read them.</summary>
/// <param name="Elements">Each as the arguments that add it: an item or member; name and value; score and member; id and fields.</param>
/// <param name="Cursor">Where the next page begins; null after the last.</param>
/// <param name="Error">The reply if it was an error.</param>
internal sealed record ElementPage(List<ReadOnlyMemory<byte>[]> Elements, string? Cursor, RespReply? Error = null)
{
    /// <summary>The cursor of the first page.</summary>
    public const string First = "0";

    /// <summary>The most elements to ask for.</summary>
    public const int MaxCount = 1000;

    /// <summary>A command: words, a key, and further words.</summary>
    public static ReadOnlyMemory<byte>[] Command(string name, ReadOnlyMemory<byte> key, string rest = "") =>
        [.. Words(name), key, .. Words(rest)];

    /// <summary>Arguments from a text with spaces.</summary>
    public static ReadOnlyMemory<byte>[] Words(string text) =>
        [.. text.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(Encoding.ASCII.GetBytes)];

    /// <summary>The id of a stream's entry as one number; null if it is none.</summary>
    public static UInt128? IdOf(string text) =>
        text.Split('-') is [var ms, var sequence] && (NumberOf(ms), NumberOf(sequence)) is ({ } high, { } low) ? new(high, low) : null;

    /// <summary>The id that follows another; null after the highest.</summary>
    public static string? IdAfter(string id) => IdOf(id) + 1 is { } next && next != 0 ? $"{next >> 64}-{(ulong)next}" : null;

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
        var end = NumberOf(cursor) + (ulong)count;
        var reply = await send(type switch
        {
            RecordType.List => Command("LRANGE", key, $"{cursor} {end - 1}"),
            RecordType.SortedSet => Command("ZRANGE", key, $"{cursor} {end - 1} WITHSCORES"),
            RecordType.Stream => Command("XRANGE", key, $"{cursor} + COUNT {count}"),
            _ => Command(type == RecordType.Set ? "SSCAN" : "HSCAN", key, $"{cursor} COUNT {count}"),
        });
        if (reply.Kind == RespReplyKind.Error)
        {
            return count > 1 ? await ReadAsync(send, type, key, cursor, Math.Max(1, count / 8)) : new([], null, reply);
        }

        var items = reply.Items;
        var elements = (type switch
        {
            RecordType.List => items.Chunk(1).Select(BytesOf),
            RecordType.SortedSet => items.Chunk(2).Select(static pair => new[] { ScoreOf(pair[1]), pair[0].Bytes }),
            RecordType.Stream => items.Select(static entry => BytesOf([entry.Items[0], .. entry.Items[1].Items])),
            _ => items[1].Items.Chunk(type == RecordType.Set ? 1 : 2).Select(BytesOf),
        }).ToList();
        return new(elements, type switch
        {
            RecordType.Set or RecordType.Hash => items[0].Text is not First and var next ? next : null,
            _ when elements.Count < count => null,
            RecordType.Stream => IdAfter(items[^1].Items[0].Text),
            _ => $"{end}",
        });
    }

    private static ulong? NumberOf(string text) =>
        ulong.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;

    private static ReadOnlyMemory<byte>[] BytesOf(RespReply[] strings) => Array.ConvertAll(strings, static one => one.Bytes);

    // Releases of Redis print the same number with different digits, and only some keep the sign of a zero.
    private static ReadOnlyMemory<byte> ScoreOf(RespReply reply)
    {
        var score = reply.Kind == RespReplyKind.Double ? reply.Double
            : double.Parse(reply.Text.Replace("inf", "Infinity", StringComparison.Ordinal), CultureInfo.InvariantCulture);
        return Encoding.ASCII.GetBytes(DoubleText.Of(score == 0 ? 0 : score));
    }
}
