namespace Flotilla.Contracts.Security;

/// <summary>Caches a token from a file or from the application's callback, and reads it again every second. Thread-safe.</summary>
internal sealed class TokenSource(Func<string> read)
{
    private const int ReadEveryMs = 1000;
    private const int IdleMs = 5000;

    private readonly Lock _reading = new();
    private string _token = read();
    private string? _problem;
    private long _readAt = Environment.TickCount64;

    private long AgeMs => Environment.TickCount64 - Volatile.Read(ref _readAt);

    /// <exception cref="CredentialsException">The file can't be read, or holds no token.</exception>
    public static TokenSource OfFile(string path) => new(() => ReadAndValidate(() => File.ReadAllText(path), $"{path} should hold"));

    /// <exception cref="CredentialsException">The function throws, or returns no token.</exception>
    public static TokenSource Of(Func<string> token) => new(() => ReadAndValidate(token, "The given text should be"));

    /// <summary>The present token.</summary>
    /// <param name="complain">Called once for each new reason why a new token can't be used. The earlier token then stays in
    /// use.</param>
    public string Read(Action<string>? complain)
    {
        if (AgeMs >= ReadEveryMs)
        {
            Refresh(complain);
        }

        return Volatile.Read(ref _token);
    }

    // One caller reads the token again, while the others go on with the cached one. But after an idle time the cached token may have
    // expired, so the others then wait a while for the new one.
    private void Refresh(Action<string>? complain)
    {
        var lockTimeoutMs = AgeMs >= IdleMs ? ReadEveryMs : 0;
        if (!_reading.TryEnter(lockTimeoutMs))
        {
            return;
        }

        try
        {
            // Another caller may have read the token while this one waited for the lock.
            if (AgeMs >= ReadEveryMs)
            {
                Volatile.Write(ref _token, read());
                _problem = null;
            }
        }
        catch (CredentialsException e)
        {
            if (_problem != e.Message)
            {
                _problem = e.Message;
                complain?.Invoke(e.Message);
            }
        }
        finally
        {
            Volatile.Write(ref _readAt, Environment.TickCount64);
            _reading.Exit();
        }
    }

    private static string ReadAndValidate(Func<string?> readText, string messageStart)
    {
        try
        {
            // Only visible ASCII is allowed. Any other character could end the HTTP header that contains the token.
            var token = readText()?.Trim() ?? "";
            var isValid = token.Length > 0 && !token.AsSpan().ContainsAnyExceptInRange('!', '~');
            return isValid
                ? token
                : throw new CredentialsException($"{messageStart} a token and nothing else, as flotilla user token prints it");
        }
        catch (Exception e) when (e is not CredentialsException)
        {
            throw new CredentialsException($"The token can't be read: {e.Message}", e);
        }
    }
}
