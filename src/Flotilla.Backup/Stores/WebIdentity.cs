using Amazon.Runtime;

namespace Flotilla.Backup.Stores;

/// <summary>Explains mistakes in the settings for web identity credentials, which the AWS SDK ignores or reports vaguely.</summary>
internal static class WebIdentity
{
    private const string RoleVariable = AssumeRoleWithWebIdentityCredentials.RoleArnEnvVariable;
    private const string FileVariable = AssumeRoleWithWebIdentityCredentials.WebIdentityTokenFileEnvVariable;
    private const string SessionVariable = AssumeRoleWithWebIdentityCredentials.RoleSessionNameEnvVariable;

    // A generous limit for reading the file. The token service (STS) itself accepts tokens of up to 20,000 characters.
    private const int MaxTokenChars = 1 << 16;

    /// <summary>Why the SDK skips the environment variables for web identity; null if they are usable or not set.</summary>
    public static string? VariablesRefusal()
    {
        var hasRole = !string.IsNullOrEmpty(Environment.GetEnvironmentVariable(RoleVariable));
        var hasFile = !string.IsNullOrEmpty(Environment.GetEnvironmentVariable(FileVariable));
        if (!hasRole && !hasFile)
        {
            return null;
        }

        if (!hasRole || !hasFile)
        {
            return hasRole ? $"{RoleVariable} is set without {FileVariable}" : $"{FileVariable} is set without {RoleVariable}";
        }

        try
        {
            using var usable = AssumeRoleWithWebIdentityCredentials.FromEnvironmentVariables();
            return null;
        }
        catch (ArgumentOutOfRangeException)
        {
            return $"{SessionVariable} does not consist of 2 to 64 letters, digits or characters from _+=,.@-";
        }
        catch (ArgumentException)
        {
            return $"{FileVariable} is not an absolute path";
        }
    }

    /// <summary>Why the token file of these credentials is unusable; null if it is usable, or if they need no token.</summary>
    public static string? TokenFileRefusal(AWSCredentials source)
    {
        if (TokenFileOf(source) is not { } file)
        {
            return null;
        }

        try
        {
            return ReadToken(file).Length switch
            {
                0 => $"the web identity token file {file} is empty",
                >= MaxTokenChars => $"the web identity token file {file} is too long for a token",
                _ => null,
            };
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            return $"the web identity token file can't be read: {problem.Message}";
        }
    }

    /// <summary>Removes the token from an error message of the token service, which may quote the request.</summary>
    public static string WithoutToken(string message, AWSCredentials source)
    {
        try
        {
            return TokenFileOf(source) is { } file && ReadToken(file) is { Length: > 0 } token
                ? message.Replace(token, "[token]", StringComparison.Ordinal)
                : message;
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            return $"the token file can't be read any more: {problem.Message}";
        }
    }

    private static string? TokenFileOf(AWSCredentials source) => source switch
    {
        AssumeRoleWithWebIdentityCredentials role => role.WebIdentityTokenFile,
        AssumeRoleAWSCredentials role => TokenFileOf(role.SourceCredentials),
        _ => null,
    };

    private static string ReadToken(string file)
    {
        using var reader = File.OpenText(file);
        var text = new char[MaxTokenChars];
        return text.AsSpan(0, reader.ReadBlock(text)).Trim().ToString();
    }
}
