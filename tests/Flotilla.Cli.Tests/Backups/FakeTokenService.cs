using System.Collections.Concurrent;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>AWS STS on a loopback port. Its Nth credentials are <c>keyN</c>, <c>secretN</c> and <c>sessionN</c>.</summary>
internal sealed class FakeTokenService : IAsyncDisposable
{
    private readonly WebApplication _app = Loopback.Server(tls: null);
    private int _issued;

    public string Url => _app.Urls.First();

    public ConcurrentQueue<IFormCollection> Requests { get; } = new();

    /// <summary>The errors with which the next requests are answered. The message of an error quotes the token.</summary>
    public ConcurrentQueue<(int Status, string Code)> Errors { get; } = new();

    /// <summary>How long the first credentials are valid. Later ones are valid for an hour.</summary>
    public TimeSpan FirstLifetime { get; set; } = TimeSpan.FromHours(1);

    /// <summary>Whether requests are left without a response.</summary>
    public bool IsSilent { get; set; }

    public Task StartAsync()
    {
        _app.Run(AnswerAsync);
        return _app.StartAsync();
    }

    public ValueTask DisposeAsync() => _app.DisposeAsync();

    private async Task AnswerAsync(HttpContext context)
    {
        var form = await context.Request.ReadFormAsync();
        Requests.Enqueue(form);
        if (IsSilent)
        {
            await Task.Delay(Timeout.Infinite, context.RequestAborted);
        }

        if (Errors.TryDequeue(out var error))
        {
            context.Response.StatusCode = error.Status;
            var details = $"<Code>{error.Code}</Code><Message>No: {form["WebIdentityToken"]}</Message>";
            await context.Response.WriteAsync($"<ErrorResponse><Error>{details}</Error></ErrorResponse>");
            return;
        }

        var number = Interlocked.Increment(ref _issued);
        var expiry = DateTime.UtcNow + (number == 1 ? FirstLifetime : TimeSpan.FromHours(1));
        var action = form["Action"];
        await context.Response.WriteAsync($"""
            <{action}Response><{action}Result><Credentials>
              <AccessKeyId>key{number}</AccessKeyId>
              <SecretAccessKey>secret{number}</SecretAccessKey>
              <SessionToken>session{number}</SessionToken>
              <Expiration>{expiry:s}Z</Expiration>
            </Credentials></{action}Result></{action}Response>
            """);
    }
}
