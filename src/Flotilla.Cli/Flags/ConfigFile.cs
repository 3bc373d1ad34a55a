using System.Text.Json;

namespace Flotilla.Cli.Flags;

/// <summary>
/// The file that <c>--config</c> names: one JSON object whose names are flags (<c>data-dir</c>, <c>dataDir</c> and
/// <c>data_dir</c> are the same). Values are text, numbers, true, false, or lists of them.
/// </summary>
internal sealed class ConfigFile
{
    private readonly Dictionary<string, string> _values = new(StringComparer.Ordinal);

    private ConfigFile(string path) => Path = path;

    /// <summary>The path of the file.</summary>
    public string Path { get; }

    /// <summary>Reads a file. Refuses unknown names, because they are usually typing errors.</summary>
    public static ConfigFile Read(string path, IEnumerable<string> known)
    {
        var file = new ConfigFile(path);
        var names = known.ToDictionary(Normalize, n => n, StringComparer.Ordinal);
        try
        {
            using var document = JsonDocument.Parse(
                File.ReadAllBytes(path),
                new JsonDocumentOptions { CommentHandling = JsonCommentHandling.Skip, AllowTrailingCommas = true });
            if (document.RootElement.ValueKind != JsonValueKind.Object)
            {
                throw new UsageException($"{path}: a JSON object such as {{\"shards\": 3}} is needed");
            }

            foreach (var property in document.RootElement.EnumerateObject())
            {
                if (!names.TryGetValue(Normalize(property.Name), out var name))
                {
                    throw new UsageException(
                        $"{path}: there is no setting '{property.Name}'{Suggestions.Clause(property.Name, [.. names.Values])}");
                }

                file._values[name] = TextOf(property.Value)
                    ?? throw new UsageException($"{path}: '{property.Name}' must be text, a number, true, false, or a list of these");
            }
        }
        catch (Exception problem) when (problem is JsonException or InvalidOperationException)
        {
            // InvalidOperationException: the text is not UTF-8, or is truncated inside a character.
            throw new UsageException($"{path} is not JSON: {problem.Message}");
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new UsageException($"{path} can't be read: {problem.Message}");
        }

        return file;
    }

    /// <summary>The text of a setting, or null.</summary>
    public string? Find(string name) => _values.GetValueOrDefault(name);

    private static string? TextOf(JsonElement value) => value.ValueKind switch
    {
        JsonValueKind.String => value.GetString(),
        JsonValueKind.Number or JsonValueKind.True or JsonValueKind.False => value.GetRawText(),
        JsonValueKind.Array => TextOfList(value),
        _ => null,
    };

    /// <summary>The elements joined with commas, as on a command line. Null if an element is of a kind that no setting can have.</summary>
    private static string? TextOfList(JsonElement list)
    {
        var elements = list.EnumerateArray().Select(TextOf).ToArray();
        return elements.Contains(null) ? null : string.Join(',', elements);
    }

    private static string Normalize(string name) =>
        name.Replace("-", "", StringComparison.Ordinal).Replace("_", "", StringComparison.Ordinal).ToLowerInvariant();
}
