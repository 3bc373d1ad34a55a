namespace Flotilla.Cli.Flags;

/// <summary>A file with a line <c>NAME=VALUE</c> for each variable, as systemd and Docker read it.</summary>
internal static class EnvironmentFile
{
    private const int MaxChars = 1 << 20;

    /// <summary>The settings in the file.</summary>
    /// <exception cref="UsageException">The file can't be read, or has other lines.</exception>
    public static Variables Read(string path)
    {
        var values = new Dictionary<string, string>(StringComparer.Ordinal);
        var lines = TextOf(path).Split('\n', StringSplitOptions.TrimEntries);
        for (var i = 0; i < lines.Length; i++)
        {
            var line = lines[i];
            if (line is "" or ['#' or ';', ..])
            {
                continue;
            }

            // A backslash at the end continues the setting on the next line.
            while (line.EndsWith('\\'))
            {
                i++;
                if (i == lines.Length)
                {
                    break;
                }

                line = line[..^1] + lines[i];
            }

            // The message leaves out the line, which may hold a secret.
            if (line.Split('=', 2, StringSplitOptions.TrimEntries) is not [var name, var value] || name.Any(char.IsWhiteSpace))
            {
                throw new UsageException($"{path}, line {i + 1}: NAME=VALUE is needed, with nothing before the name");
            }

            values[name] = value;
        }

        return new Variables(values);
    }

    private static string TextOf(string path)
    {
        try
        {
            using var reader = File.OpenText(path);
            var text = new char[MaxChars];
            var length = reader.ReadBlock(text);
            return length < MaxChars ? new string(text, 0, length) : throw new UsageException($"{path} is too long for a file of settings");
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new UsageException($"{path} can't be read: {problem.Message}");
        }
    }
}
