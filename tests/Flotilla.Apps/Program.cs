using Flotilla.Apps;

// Applications that tests run as processes, to kill, pause and measure them. Each ends when its input does.
await (args switch
{
    ["lock", var connection] => Task.WhenAny(LockHolder.RunAsync(connection), Task.Run(Console.In.ReadToEnd)).Unwrap(),
    ["calls", var connection] => CancellingCaller.RunAsync(connection),
    ["silo", var connection, var address, var port] => CountingSilo.RunAsync(connection, address, int.Parse(port)),
    _ => throw new InvalidOperationException("usage: lock CONNECTION | calls CONNECTION | silo CONNECTION ADDRESS PORT"),
});
