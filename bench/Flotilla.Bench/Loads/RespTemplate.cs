using System.Buffers;
using System.Text;

namespace Flotilla.Bench.Loads;

/// <summary>
/// A Redis command that is encoded once. Spaces separate its words. In each copy, <c>&lt;1000&gt;</c> becomes a random number below
/// 1000, and <c>&lt;i&gt;</c> the number of the copy, both with 12 digits.
/// </summary>
internal sealed class RespTemplate
{
    public const int Digits = 12;
    private readonly List<(int Offset, int? RandomBelow)> _numbers = [];
    private readonly byte[] _bytes;

    public RespTemplate(string command)
    {
        var words = command.Split(' ');
        var text = new StringBuilder($"*{words.Length}\r\n");
        foreach (var word in words)
        {
            // Text and numbers alternate.
            var parts = word.Split('<', '>');
            text.Append($"${parts.Select(static (part, i) => i % 2 == 0 ? part.Length : Digits).Sum()}\r\n{parts[0]}");
            for (var i = 1; i < parts.Length; i += 2)
            {
                _numbers.Add((text.Length, parts[i] == "i" ? null : int.Parse(parts[i])));
                text.Append('0', Digits).Append(parts[i + 1]);
            }

            text.Append("\r\n");
        }

        _bytes = Encoding.ASCII.GetBytes(text.ToString());
    }

    public void Write(ArrayBufferWriter<byte> output, long copy = 0)
    {
        var bytes = output.GetSpan(_bytes.Length);
        _bytes.CopyTo(bytes);
        foreach (var (offset, randomBelow) in _numbers)
        {
            var number = randomBelow is { } limit ? Random.Shared.Next(limit) : copy;
            number.TryFormat(bytes[offset..], out _, "D12");
        }

        output.Advance(_bytes.Length);
    }
}
