using System.Text.Unicode;

namespace Flotilla.Cli.Flags;

/// <summary>
/// Finds arguments and environment variables that are not UTF-8. The framework replaces their bytes with U+FFFD, so two different
/// keys could become the same.
/// </summary>
internal static class ExactText
{
    /// <summary>Where Linux shows this process's arguments as bytes.</summary>
    public const string Arguments = "/proc/self/cmdline";

    /// <summary>Where Linux shows this process's environment as bytes.</summary>
    public const string Environment = "/proc/self/environ";

    /// <summary>Throws <see cref="UsageException"/> if the text differs from the original bytes.</summary>
    /// <param name="text">An argument or a variable, as the framework has decoded it.</param>
    /// <param name="originalFile">The file with the original bytes: <see cref="Arguments"/> or <see cref="Environment"/>.</param>
    public static void Check(string text, string originalFile)
    {
        // The user may really have typed U+FFFD, so the original bytes decide.
        var hasReplacementCharacter = text.Contains('\uFFFD', StringComparison.Ordinal);
        if (hasReplacementCharacter && File.Exists(originalFile) && !Utf8.IsValid(File.ReadAllBytes(originalFile)))
        {
            throw new UsageException(
                $"'{text}' is not valid UTF-8. Write it in UTF-8; other bytes may come from a file: a value with --file, "
                + "a key as keyBase64 with `flotilla batch`");
        }
    }
}
