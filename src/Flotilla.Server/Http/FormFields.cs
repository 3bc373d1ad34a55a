using System.Buffers;
using System.IO.Pipelines;
using System.Text;

namespace Flotilla.Server.Http;

/// <summary>
/// Reads the fields of a form from the query, the body, or both, as clients of the compatibility commands send them. Ignores unknown names,
/// because those clients may send extra fields.
/// </summary>
internal sealed class FormFields
{
    private const int MaxBodyBytes = 16 << 10;

    private readonly Dictionary<string, string> _fields = new(StringComparer.Ordinal);

    /// <summary>The value of a field; null if it is missing or empty.</summary>
    public string? this[string name] => _fields.TryGetValue(name, out var value) && value.Length > 0 ? value : null;

    /// <summary>Reads the query, and the body of a POST. <c>Problem</c> is the error for the client; null if there is none.</summary>
    public static async Task<(FormFields Fields, string? Problem)> ReadAsync(HttpExchange exchange, string query)
    {
        var fields = new FormFields();
        if (fields.Add(query) is { } problem)
        {
            return (fields, problem);
        }

        if (exchange.Verb != Verbs.Post)
        {
            return (fields, null);
        }

        var body = exchange.Body;
        while (true)
        {
            ReadResult read = await body.ReadAsync();
            if (read.Buffer.Length > MaxBodyBytes)
            {
                body.AdvanceTo(read.Buffer.End);
                return (fields, $"A form has at most {MaxBodyBytes} bytes.");
            }

            if (read.IsCompleted)
            {
                var text = Encoding.UTF8.GetString(read.Buffer);
                body.AdvanceTo(read.Buffer.End);
                exchange.ThrowIfPermissionsAreLost();
                return (fields, fields.Add(text));
            }

            // Consume nothing, so that the next read returns the whole body so far.
            body.AdvanceTo(read.Buffer.Start, read.Buffer.End);
        }
    }

    private string? Add(string text)
    {
        foreach (var pair in text.Split('&', StringSplitOptions.RemoveEmptyEntries))
        {
            var equals = pair.IndexOf('=', StringComparison.Ordinal);
            var name = equals < 0 ? pair : pair[..equals];
            var encodedValue = equals < 0 ? default : pair.AsSpan(equals + 1);
            if (!PercentEncoding.TryDecode(encodedValue, plusIsSpace: true, out var value))
            {
                return $"The value of \"{name}\" is not percent-encoded as it should be.";
            }

            if (!_fields.TryAdd(name, Encoding.UTF8.GetString(value).Trim()))
            {
                return $"\"{name}\" is given twice.";
            }
        }

        return null;
    }
}
