using System.Text;

namespace Flotilla.Bench.Loads;

/// <summary>Counts the replies to one request without keeping them. Nil is an error, since each load reads only what exists.</summary>
internal sealed class RespReplies
{
    private int _values;
    private int _bulkBytes;

    public bool AreComplete => _values == 0 && _bulkBytes == 0;

    public int Errors { get; private set; }

    public string? FirstError { get; private set; }

    public void Expect(int replies)
    {
        _values = replies;
        Errors = 0;
        FirstError = null;
    }

    /// <summary>Consumes received bytes. Returns any incomplete last line, which the caller must pass again with the next bytes.</summary>
    public ReadOnlySpan<byte> Take(ReadOnlySpan<byte> bytes)
    {
        while (true)
        {
            var skipped = Math.Min(_bulkBytes, bytes.Length);
            _bulkBytes -= skipped;
            bytes = bytes[skipped..];
            var end = bytes.IndexOf((byte)'\n');
            if (end < 0)
            {
                return bytes;
            }

            TakeLine(bytes[..(end - 1)]);
            bytes = bytes[(end + 1)..];
        }
    }

    private void TakeLine(ReadOnlySpan<byte> line)
    {
        _values--;
        switch ((char)line[0])
        {
            case '-':
                Errors++;
                FirstError ??= Encoding.UTF8.GetString(line[1..]);
                break;
            case '$' or '*' when line[1] == '-':
                Errors++;
                FirstError ??= "nil";
                break;
            case '$':
                _bulkBytes = int.Parse(line[1..]) + 2;
                break;
            case '*':
                _values += int.Parse(line[1..]);
                break;
        }
    }
}
