using Flotilla.Client;
using Flotilla.Extensions;

namespace Shop;

/// <summary>The payload of a job in the queue <c>emails</c>.</summary>
public sealed record Confirmation(string OrderId);

/// <summary>Sends the email for an order. If the mailer throws, the queue retries the job later.</summary>
public sealed class SendConfirmation(IMailer mailer) : IJobHandler<Confirmation>
{
    public async Task HandleAsync(Job<Confirmation> job, FlotillaTransaction tx, CancellationToken cancel)
    {
        var key = Orders.Prefix + job.Payload.OrderId;
        if (await tx.GetJsonAsync<Order>(key) is not { } order)
        {
            return;
        }

        // After a crash, this call can be repeated. The job's ID lets the mail service recognize the repetition.
        await mailer.SendAsync($"Thank you for your order of {order.Quantity} × {order.Product}.", idempotencyKey: job.Id, cancel);

        // This write commits together with the job's completion, so it happens exactly once.
        tx.PutJson(key, order with { Confirmed = true });
    }
}
