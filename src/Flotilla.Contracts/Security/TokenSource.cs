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
    public static TokenSource OfFile(string path) => new(() => Checked(() => File.ReadAllText(path), $"{path} should hold"));

    /// <exception cref="CredentialsException">The function throws, or returns no token.</exception>
    public static TokenSource Of(Func<string> token) => new(() => Checked(token, "The given text should be"));

    /// <summary>The present token.</summary>
    /// <param name="complain">Called once for each new reason why a new token can't be used. The earlier token then stays in
    /// use.</param>
    public string Read(Action<string>? complain)
    {
        // One caller reads the token again, while the others use the cached one. After an idle time that token may have expired, so the
        // others then wait for the new one.
        if (AgeMs >= ReadEveryMs && _reading.TryEnter(millisecondsTimeout: AgeMs >= IdleMs ? ReadEveryMs : 0))
        {
            try
            {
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

        return Volatile.Read(ref _token);
    }

    private static string Checked(Func<string?> text, string demand)
    {
        try
        {
            // Any other character could end the header that contains the token.
            return text()?.Trim() is { Length: > 0 } token && !token.AsSpan().ContainsAnyExceptInRange('!', '~')
                ? token
                : throw new CredentialsException($"{demand} a token and nothing else, as flotilla user token prints it");
        }
        catch (Exception e) when (e is not CredentialsException)
        {
            throw new CredentialsException($"The token can't be read: {e.Message}", e);
        }
    }
}
