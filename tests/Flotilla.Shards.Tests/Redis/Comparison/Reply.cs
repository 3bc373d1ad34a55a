using System.Globalization;
using System.Text;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>A reply with all that its bytes say.</summary>
/// <param name="Kind">Its first byte.</param>
/// <param name="Line">The rest of its first line.</param>
/// <param name="Bulk">The content of a string; else null.</param>
/// <param name="Items">Those of an array, set or map.</param>
internal sealed record Reply(char Kind, string Line, string? Bulk, Reply[] Items)
{
    public bool IsError => Kind == '-';

    public string Text => Bulk ?? Line;

    /// <summary>The strings and doubles in the reply, at any depth.</summary>
    public IEnumerable<Reply> Leaves => Bulk is not null || Kind == ',' ? [this] : Items.SelectMany(static item => item.Leaves);

    /// <summary>The reply with the content of all its strings and doubles removed.</summary>
    public Reply Shape => Map(static one => one.Bulk is not null || one.Kind == ',' ? one.With("") : one);

    public static Reply Read(Stream from)
    {
        var text = new StringBuilder();
        for (var next = from.ReadByte(); next != '\n'; next = from.ReadByte())
        {
            text.Append(next >= 0 ? (char)next : throw new EndOfStreamException());
        }

        var (kind, line) = (text[0], text.ToString(1, text.Length - 2));
        var count = kind is '$' or '=' or '*' or '~' or '%' ? int.Parse(line, CultureInfo.InvariantCulture) : -1;
        if (kind is '$' or '=' && count >= 0)
        {
            var bytes = new byte[count + 2];
            from.ReadExactly(bytes);
            return new(kind, line, Encoding.Latin1.GetString(bytes, 0, count), []);
        }

        return new(kind, line, null, [.. Enumerable.Range(0, Math.Max(0, kind == '%' ? 2 * count : count)).Select(_ => Read(from))]);
    }

    /// <summary>What the Redis port makes of a replica's reply for a client of RESP2.</summary>
    public Reply AsResp2() => Map(static one => one.Kind switch
    {
        '_' => new('$', "-1", null, []),
        ',' => new('$', $"{one.Line.Length}", one.Line, []),
        '%' or '~' => one with { Kind = '*', Line = $"{one.Items.Length}" },
        _ => one,
    });

    /// <summary>Changes it and its items at any depth.</summary>
    public Reply Map(Func<Reply, Reply> change) =>
        change(Items.Length == 0 ? this : this with { Items = Array.ConvertAll(Items, item => item.Map(change)) });

    public Reply With(string text) => Bulk is null ? this with { Line = text } : this with { Line = $"{text.Length}", Bulk = text };

    /// <summary>Orders its items, which are rows of a width.</summary>
    public Reply Sorted(int width) =>
        this with { Items = [.. Items.Chunk(width).OrderBy(static row => row[0].Text, StringComparer.Ordinal).SelectMany(row => row)] };

    public override string ToString() =>
        Bulk is not null ? $"{Kind}{Line}\"{Bulk}\"" : Items.Length == 0 ? Kind + Line : $"{Kind}{Line}[{string.Join<Reply>(' ', Items)}]";
}
