namespace Flotilla.Node.Tests.Clusters;

/// <summary>Clients that each repeat a step until they are disposed, which throws what a step has thrown.</summary>
internal sealed class Repeated : IAsyncDisposable
{
    private readonly Task _clients;
    private bool _isOver;

    /// <param name="clients">How many they are.</param>
    /// <param name="pause">The seconds between two steps of a client.</param>
    /// <param name="step">Gets the number of the client.</param>
    public Repeated(int clients, double pause, Func<int, Task> step) => _clients = Waits.All(Enumerable.Range(0, clients).Select(
        async client =>
        {
            for (; !_isOver; Steps++)
            {
                await step(client);
                await Claim.PassAsync(pause);
            }
        }));

    public int Steps { get; private set; }

    /// <summary>Checks that the given number of further steps finish within the given number of seconds.</summary>
    public Task MoreAsync(int steps, double seconds)
    {
        var until = Steps + steps;
        return Claim.WithinAsync(seconds, () => Steps >= until, "the clients go on");
    }

    public async ValueTask DisposeAsync()
    {
        _isOver = true;
        await _clients;
    }
}
