using System.Buffers;
using System.Text;

namespace Flotilla.Bench.Loads;

/// <summary>
/// A Redis command that is encoded once. Spaces separate its words. In each copy, <c>&lt;1000&gt;</c> becomes a random number below
/// 1000, and <c>&lt;i&gt;</c> the number of the copy, both with 12 digits. <c>&lt;random:100&gt;</c> and <c>&lt;json:100&gt;</c> become
/// <see cref="Values"/> of 100 bytes.
/// </summary>
internal sealed class RespTemplate
{
    private const int Digits = 12;
    private readonly List<(int Offset, Field Field)> _fields = [];
    private readonly byte[] _bytes;

    public RespTemplate(string command)
    {
        var words = command.Split(' ');
        var text = new StringBuilder($"*{words.Length}\r\n");
        foreach (var word in words)
        {
            // Text and fields alternate.
            var parts = word.Split('<', '>');
            text.Append($"${parts.Select(static (part, i) => i % 2 == 0 ? part.Length : FieldOf(part).Length).Sum()}\r\n{parts[0]}");
            for (var i = 1; i < parts.Length; i += 2)
            {
                var field = FieldOf(parts[i]);
                _fields.Add((text.Length, field));
                text.Append('0', field.Length).Append(parts[i + 1]);
            }

            text.Append("\r\n");
        }

        _bytes = Encoding.ASCII.GetBytes(text.ToString());
    }

    /// <summary>The bytes of one copy.</summary>
    public int Length => _bytes.Length;

    /// <summary>What a field such as <c>&lt;json:100&gt;</c> becomes in a copy.</summary>
    public static byte[] Expand(string placeholder, long copy)
    {
        var field = FieldOf(placeholder.Trim('<', '>'));
        var bytes = new byte[field.Length];
        field.Fill(bytes, copy);
        return bytes;
    }

    public void Write(ArrayBufferWriter<byte> output, long copy = 0)
    {
        var bytes = output.GetSpan(_bytes.Length);
        _bytes.CopyTo(bytes);
        foreach (var (offset, field) in _fields)
        {
            field.Fill(bytes.Slice(offset, field.Length), copy);
        }

        output.Advance(_bytes.Length);
    }

    private static Field FieldOf(string name) => name.Split(':') switch
    {
        ["i"] => new(Digits, FillNumber),
        ["random", var length] => new(int.Parse(length), Values.FillRandom),
        ["json", var length] => new(int.Parse(length), Values.FillJson),
        _ => NumberBelow(int.Parse(name)),
    };

    private static Field NumberBelow(int limit) => new(Digits, (bytes, _) => FillNumber(bytes, Random.Shared.Next(limit)));

    private static void FillNumber(Span<byte> bytes, long number) => number.TryFormat(bytes, out _, "D12");

    private sealed record Field(int Length, Action<Span<byte>, long> Fill);
}
