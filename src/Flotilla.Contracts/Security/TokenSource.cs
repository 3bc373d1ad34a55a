namespace Flotilla.Contracts.Security;

/// <summary>A token in a file. A replaced file counts after a second at most. Thread-safe.</summary>
internal sealed class TokenFile
{
    private const int ReadEveryMs = 1000;

    private readonly string _path;
    private string _token;
    private string? _problem;
    private long _readAt = Environment.TickCount64;

    /// <summary>Reads the file.</summary>
    /// <exception cref="CredentialsException">The file can't be read, or holds no token.</exception>
    public TokenFile(string path) => (_path, _token) = (path, Read(path));

    /// <summary>The present token.</summary>
    /// <param name="complain">Called once for each new reason why a replaced file can't be used. The earlier token then stays in
    /// use.</param>
    public string Read(Action<string>? complain)
    {
        // One caller reads the file again. The others continue with what is known.
        var (readAt, now) = (Volatile.Read(ref _readAt), Environment.TickCount64);
        if (now - readAt >= ReadEveryMs && Interlocked.CompareExchange(ref _readAt, now, readAt) == readAt)
        {
            try
            {
                Volatile.Write(ref _token, Read(_path));
                _problem = null;
            }
            catch (CredentialsException e)
            {
                if (_problem != e.Message)
                {
                    _problem = e.Message;
                    complain?.Invoke(e.Message);
                }
            }
        }

        return Volatile.Read(ref _token);
    }

    private static string Read(string path)
    {
        try
        {
            // Any other character could end the header that contains the token.
            return File.ReadAllText(path).Trim() is { Length: > 0 } token && !token.AsSpan().ContainsAnyExceptInRange('!', '~')
                ? token
                : throw new CredentialsException($"{path} should hold a token and nothing else, as flotilla user token prints it");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CredentialsException($"The token can't be read: {e.Message}", e);
        }
    }
}
