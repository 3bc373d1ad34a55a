namespace Shop;

/// <summary>A mail service.</summary>
public interface IMailer
{
    Task SendAsync(string text, string idempotencyKey, CancellationToken cancel);
}

/// <summary>Writes emails to the log instead of sending them.</summary>
public sealed partial class LoggingMailer(ILogger<LoggingMailer> logger) : IMailer
{
    public Task SendAsync(string text, string idempotencyKey, CancellationToken cancel)
    {
        LogEmail(logger, idempotencyKey, text);
        return Task.CompletedTask;
    }

    [LoggerMessage(LogLevel.Information, "Email {Id}: {Text}")]
    private static partial void LogEmail(ILogger logger, string id, string text);
}
