using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Backup.Rebuild;
using Flotilla.Cli.Output;

namespace Flotilla.Cli.FromRedis;

/// <summary>The content of a progress file of <c>flotilla copy-redis</c>.</summary>
/// <param name="Format">The version of this format.</param>
/// <param name="Copy">What is copied into which cluster.</param>
/// <param name="Layout">The <see cref="RedisSource.Layout"/> for which the position is valid.</param>
/// <param name="Position">Flotilla has acknowledged all keys before it.</param>
internal sealed record CopyProgress(int Format, string Copy, string Layout, [property: JsonPropertyName("place")] ScanPosition Position)
{
    /// <summary>The format that this release writes.</summary>
    public const int PresentFormat = 1;

    /// <summary>Reads a file. Null if it does not exist.</summary>
    /// <exception cref="CopyException">The file has other content.</exception>
    public static CopyProgress? Read(string path)
    {
        try
        {
            if (!File.Exists(path))
            {
                return null;
            }

            var progress = JsonSerializer.Deserialize(File.ReadAllBytes(path), CopyProgressJson.Default.CopyProgress);
            if (progress is not { Format: PresentFormat, Position.Master: >= 0 } || !progress.Position.Cursor.All(char.IsAsciiDigit))
            {
                throw new JsonException();
            }

            return progress;
        }
        catch (JsonException)
        {
            throw new CopyException($"{path} is not a progress file of this command: remove it, or name another with --progress-file");
        }
    }

    /// <summary>Replaces the file in one step.</summary>
    /// <exception cref="CopyException">It can't be written.</exception>
    public void Write(string path)
    {
        try
        {
            WholeFile.Write(path, JsonSerializer.Serialize(this, CopyProgressJson.Default.CopyProgress));
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new CopyException($"{path} can't be written: {problem.Message} Name another with --progress-file");
        }
    }
}

/// <summary>Source-generated JSON of progress files.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, RespectNullableAnnotations = true, RespectRequiredConstructorParameters = true)]
[JsonSerializable(typeof(CopyProgress))]
internal sealed partial class CopyProgressJson : JsonSerializerContext;
