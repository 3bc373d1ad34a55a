using System.Text;
using System.Text.Unicode;

namespace Flotilla.Server;

/// <summary>Makes bytes and foreign text safe for terminals and logs.</summary>
internal static class Printable
{
    /// <summary>
    /// Bytes as one field of a line. Control characters become <c>\t \n \r \u001b</c>, so that a value can't control the
    /// terminal, not even through a pipe (<c>scan | head</c>). Bytes that are not UTF-8 become <c>base64:…</c>.
    /// </summary>
    public static string Field(ReadOnlySpan<byte> bytes) =>
        Utf8.IsValid(bytes) ? Field(Encoding.UTF8.GetString(bytes)) : "base64:" + Convert.ToBase64String(bytes);

    /// <summary>Text as one field of a line.</summary>
    public static string Field(string text)
    {
        StringBuilder? escaped = null; // Null until the first control character, so that ordinary text is not copied.
        for (var i = 0; i < text.Length; i++)
        {
            var c = text[i];
            var replacement = c switch
            {
                '\t' => "\\t",
                '\n' => "\\n",
                '\r' => "\\r",
                _ when char.IsControl(c) => $"\\u{(int)c:x4}",
                _ => null,
            };
            if (replacement is not null)
            {
                escaped ??= new StringBuilder(text, 0, i, text.Length + 16);
                escaped.Append(replacement);
            }
            else
            {
                escaped?.Append(c);
            }
        }

        return escaped?.ToString() ?? text;
    }

    /// <summary>Text of several lines. Escapes control characters other than tab and line breaks.</summary>
    public static string Lines(string text) =>
        string.Join('\n', text.Split('\n').Select(static line => string.Join('\t', line.Split('\t').Select(Field))));
}
