using Flotilla.Apps;

// Applications that tests run as processes, to kill, pause and measure them. Each ends when its input does.
await (args switch
{
    ["lock", var connection] => Task.WhenAny(LockHolder.RunAsync(connection), Task.Run(LockHolder.Listen)).Unwrap(),
    ["calls", var connection] => CancellingCaller.RunAsync(connection),
    ["starved", var connection, var prefix] => StarvedHolder.Run(connection, prefix),
    ["jobs", var connection, var attempts, var lease] =>
        JobWorkerApp.RunAsync(connection, int.Parse(attempts), TimeSpan.FromSeconds(int.Parse(lease))),
    [['-', ..], ..] => ConfiguredSite.RunAsync(args), // WebApplicationFactory passes only flags.
    _ => throw new InvalidOperationException(
        "usage: lock CONNECTION | calls CONNECTION | starved CONNECTION PREFIX | jobs CONNECTION ATTEMPTS LEASE_SECONDS"),
});
