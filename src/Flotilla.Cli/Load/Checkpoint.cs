using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Cli.Output;

namespace Flotilla.Cli.Load;

/// <summary>
/// The content of the progress file from which an interrupted <c>flotilla load</c> resumes. The cluster has acknowledged all records up to
/// the checkpoint.
/// </summary>
/// <param name="Line">The last line that is done.</param>
/// <param name="Records">Records that are done.</param>
/// <param name="Digest">Checksum of all records up to there, to notice a changed input.</param>
/// <param name="Cluster">The cluster that was loaded.</param>
internal sealed record Checkpoint(long Line, long Records, uint? Digest = null, string? Cluster = null)
{
    private const int FingerprintBytes = 64 << 10;

    /// <summary>
    /// Old checkpoint files have this instead of <see cref="Digest"/>: SHA-256 of the file's first bytes, at most 64 KiB and at most
    /// <see cref="Offset"/>. Empty for standard input.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Fingerprint { get; init; }

    /// <summary>Only in old checkpoint files: the number of bytes that are done.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long Offset { get; init; }

    /// <summary>Reads the checkpoint from a file. Null if the file does not exist.</summary>
    /// <exception cref="IOException">The file has other content.</exception>
    public static Checkpoint? Read(string path)
    {
        if (!File.Exists(path))
        {
            return null;
        }

        try
        {
            var checkpoint = JsonSerializer.Deserialize(File.ReadAllBytes(path), CheckpointJson.Default.Checkpoint);
            if (checkpoint is not { Line: > 0 } || (checkpoint.Digest is null && checkpoint.Fingerprint is null))
            {
                throw new JsonException();
            }

            return checkpoint;
        }
        catch (JsonException problem)
        {
            throw new IOException(
                $"{path} is not a progress file of `flotilla load`: remove it to start over, or name another with --progress-file",
                problem);
        }
    }

    /// <summary>Replaces the file in one step, so an interruption or a loss of power leaves the old or the new checkpoint.</summary>
    public void Write(string path) => WholeFile.Write(path, JsonSerializer.Serialize(this, CheckpointJson.Default.Checkpoint));

    /// <summary>Reads up to this checkpoint. False if the input differs from what was loaded.</summary>
    public async Task<bool> GoToAsync(RecordReader reader, RecordCheck check, CancellationToken cancel)
    {
        var line = 0L;
        while (line < Line)
        {
            if (await reader.ReadAsync(cancel) is not { } record)
            {
                return false;
            }

            _ = check.Apply(record); // A later line may repeat its key.
            line = record.Line;
            if (line > Line)
            {
                return false; // In this input, no record ends on the checkpoint's line.
            }
        }

        return Digest is null || Digest == reader.Digest;
    }

    /// <summary>Compares the beginning of a file with the fingerprint of an earlier release. Then goes back to the beginning.</summary>
    public bool FitsBeginning(Stream file)
    {
        var head = new byte[Math.Min(Offset, FingerprintBytes)];
        var read = file.ReadAtLeast(head, head.Length, throwOnEndOfStream: false);
        file.Position = 0;
        return Fingerprint is null or "" || Fingerprint == Convert.ToHexString(SHA256.HashData(head.AsSpan(0, read)));
    }
}

/// <summary>Source-generated JSON of progress files.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(Checkpoint))]
internal sealed partial class CheckpointJson : JsonSerializerContext;
